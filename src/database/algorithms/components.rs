//! Connected components. Each is named by its smallest node.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::{Cancelled, Graph, Job, NO_NODE, Node, job::CHUNK_NODES};

/// The weakly connected components over the edges that pass a test of source, target and weight, by a lock-free union-find.
pub fn weak(
    graph: &Graph,
    joins: impl Fn(usize, usize, f64) -> bool + Sync,
    job: &Job,
) -> Result<Vec<Node>, Cancelled> {
    // A parent is never greater than its child, so races cannot make a cycle.
    let parents = Vec::from_iter((0..graph.node_count() as Node).map(AtomicU32::new));
    let root = |mut node: Node| loop {
        let parent = parents[node as usize].load(Relaxed);
        let grandparent = parents[parent as usize].load(Relaxed);
        if parent == grandparent {
            return parent;
        }
        parents[node as usize].store(grandparent, Relaxed);
        node = grandparent;
    };
    job.for_each_node(
        &mut vec![(); parents.len()],
        CHUNK_NODES,
        || (),
        |(), node, (), work| {
            let mut own = root(node as Node);
            for (target, weight) in graph.edges(node).take_while(|edge| !graph.is_undirected || edge.0 < node)
            {
                let mut other = if joins(node, target, weight) { root(target as Node) } else { own };
                while own != other {
                    let (low, high) = (own.min(other), own.max(other));
                    (own, other) = match parents[high as usize].compare_exchange(high, low, Relaxed, Relaxed)
                    {
                        Ok(_) => (low, low),
                        Err(parent) => (root(low), root(parent)),
                    };
                }
            }
            work.add(graph.degree(node))
        },
    )?;
    Ok((0..parents.len() as Node).map(root).collect())
}

/// The strongly connected components, by Tarjan's algorithm without recursion.
pub fn strong(graph: &Graph, job: &Job) -> Result<Vec<Node>, Cancelled> {
    /// A node on the path of the depth-first search.
    struct Frame<'a> {
        /// Its position in the stack.
        position: u32,
        low_link: u32,
        targets: std::slice::Iter<'a, Node>,
    }
    const ASSIGNED: u32 = NO_NODE - 1;

    let count = graph.node_count();
    let (mut components, mut positions) = (vec![NO_NODE; count], vec![NO_NODE; count]);
    let (mut path, mut stack, mut work) = (Vec::<Frame<'_>>::new(), Vec::new(), job.counter());
    for start in 0..count {
        let mut unvisited = Some(start).filter(|start| positions[*start] == NO_NODE);
        loop {
            if let Some(node) = unvisited.take() {
                work.add(graph.degree(node))?;
                let position = stack.len() as u32;
                positions[node] = position;
                stack.push(node as Node);
                path.push(Frame { position, low_link: position, targets: graph.neighbors(node).iter() });
            }
            let Some(frame) = path.last_mut() else { break };
            if let Some(target) = frame.targets.next() {
                match positions[*target as usize] {
                    NO_NODE => unvisited = Some(*target as usize),
                    position => frame.low_link = frame.low_link.min(position),
                }
                continue;
            }
            let (position, low_link) = (frame.position as usize, frame.low_link);
            path.pop();
            if low_link as usize == position {
                let smallest = stack[position..].iter().copied().min().unwrap_or_default();
                for member in stack.drain(position..) {
                    (components[member as usize], positions[member as usize]) = (smallest, ASSIGNED);
                }
            } else if let Some(parent) = path.last_mut() {
                parent.low_link = parent.low_link.min(low_link);
            }
        }
    }
    Ok(components)
}
