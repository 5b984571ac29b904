//! Compiles a pattern for the backtracking interpreter. Repetitions use counters, so the size is linear in the pattern's.

use regex_syntax::hir::ClassUnicode;

use super::ast::{Assertion, Atomic, Case, Node, Quantifier, Tree};

#[derive(Debug)]
pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    /// The number of registers. Group `n` has its start in `2n` and its end in `2n + 1`.
    pub(super) registers: usize,
    groups: usize,
}

#[derive(Debug)]
pub(super) enum Instruction {
    Class(ClassUnicode),
    /// A greedy repetition of a class, which needs one choice point however long it is.
    Run(ClassUnicode, Quantifier),
    /// Continues, and at this address if that fails.
    Split(usize),
    Jump(usize),
    /// Stores the position in a register.
    Mark(usize),
    /// Fails unless the position is the one in a register.
    AtMark(usize),
    /// Sets a group to the text from a mark to the position.
    Capture {
        group: usize,
        mark: usize,
    },
    Backreference(usize, Case),
    Assert(Assertion),
    /// Zeroes a loop's counter. The register after it holds where the current iteration began.
    EnterLoop(usize),
    /// Chooses between another iteration and the exit.
    Loop {
        counter: usize,
        quantifier: Quantifier,
        exit: usize,
    },
    /// Counts an iteration, and marks its beginning.
    Iterate(usize),
    /// Moves back by one character.
    StepBack,
    /// Runs what follows up to its `Accept`, and continues at this address.
    Atomic(Atomic, usize),
    Accept,
    Fail,
}

impl Program {
    pub(super) fn compile(tree: &Tree) -> Self {
        let mut program = Self { instructions: Vec::new(), registers: 2 * tree.groups, groups: tree.groups };
        program.node(&tree.root);
        program.instructions.extend([Instruction::Assert(Assertion::End), Instruction::Accept]);
        program.instructions.shrink_to_fit();
        program
    }

    pub(super) fn bytes(&self) -> usize {
        let classes = self.instructions.iter().map(|instruction| match instruction {
            Instruction::Class(class) | Instruction::Run(class, _) => size_of_val(class.ranges()),
            _ => 0,
        });
        size_of_val(&*self.instructions) + classes.sum::<usize>()
    }

    fn node(&mut self, node: &Node) {
        match node {
            Node::Class(class) => self.emit(Instruction::Class(class.clone())),
            Node::Sequence(nodes) => nodes.iter().for_each(|node| self.node(node)),
            Node::Alternation(nodes) => self.alternation(nodes),
            Node::Repeat(quantifier, node) => match &**node {
                Node::Class(class) if quantifier.is_greedy => {
                    self.emit(Instruction::Run(class.clone(), *quantifier));
                }
                node => self.repeat(*quantifier, |program| program.node(node)),
            },
            Node::Capture(group, node) => {
                let mark = self.allocate(1);
                self.emit(Instruction::Mark(mark));
                self.node(node);
                self.emit(Instruction::Capture { group: *group, mark });
            }
            Node::Backreference(group, _) if *group >= self.groups => self.emit(Instruction::Fail),
            Node::Backreference(group, case) => self.emit(Instruction::Backreference(*group, *case)),
            Node::Assertion(assertion) => self.emit(Instruction::Assert(*assertion)),
            Node::Atomic(kind, node) => {
                let start = self.placeholder();
                self.node(node);
                self.emit(Instruction::Accept);
                self.instructions[start] = Instruction::Atomic(*kind, self.instructions.len());
            }
            Node::Behind(node) => {
                let mark = self.allocate(1);
                self.emit(Instruction::Mark(mark));
                let distance = Quantifier { min: 0, max: node.length_max(), is_greedy: false };
                self.repeat(distance, |program| program.emit(Instruction::StepBack));
                self.node(node);
                self.emit(Instruction::AtMark(mark));
            }
        }
    }

    fn alternation(&mut self, nodes: &[Node]) {
        let Some((last, others)) = nodes.split_last() else { return };
        let mut jumps = Vec::new();
        for node in others {
            let split = self.placeholder();
            self.node(node);
            jumps.push(self.placeholder());
            self.instructions[split] = Instruction::Split(self.instructions.len());
        }
        self.node(last);
        for jump in jumps {
            self.instructions[jump] = Instruction::Jump(self.instructions.len());
        }
    }

    fn repeat(&mut self, quantifier: Quantifier, body: impl FnOnce(&mut Self)) {
        let counter = self.allocate(2);
        self.emit(Instruction::EnterLoop(counter));
        let head = self.placeholder();
        self.emit(Instruction::Iterate(counter));
        body(self);
        self.emit(Instruction::Jump(head));
        self.instructions[head] = Instruction::Loop { counter, quantifier, exit: self.instructions.len() };
    }

    fn emit(&mut self, instruction: Instruction) {
        self.instructions.push(instruction);
    }

    /// Reserves the address of an instruction whose target is not known yet.
    fn placeholder(&mut self) -> usize {
        self.emit(Instruction::Fail);
        self.instructions.len() - 1
    }

    fn allocate(&mut self, registers: usize) -> usize {
        self.registers += registers;
        self.registers - registers
    }
}
