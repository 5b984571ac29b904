//! The databases' own files on this node.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use futures_util::future::join;
use kotoba_node::handle::Lifetime;

use super::{Services, scrubber::Scrubber};

impl Services {
    /// Runs a scrubber for each database, and deletes the files of deleted layouts, until the node stops.
    pub(crate) async fn clean_files(self, data_dir: PathBuf) {
        let serving = self.opened().await;
        let (handle, turn) = (&serving.router.handle, Arc::default());
        let scrubber = |transactions| Scrubber {
            transactions,
            queue: serving.queue.clone(),
            data_dir: data_dir.clone(),
            turn: Arc::clone(&turn),
        };
        let following = async {
            let (mut changes, mut known) = (handle.shared.directory.subscribe(), BTreeSet::new());
            loop {
                let directory = Arc::clone(&changes.borrow_and_update());
                for manager in directory
                    .iter()
                    .filter(|(id, _)| known.insert(*id))
                    .filter_map(|(id, _)| serving.databases.get(id.home()))
                {
                    manager
                        .router
                        .handle
                        .spawn_for(Lifetime::Database, Box::pin(scrubber(Arc::clone(&manager)).run()));
                }
                known.retain(|id| !directory.is_purged(*id));
                self.others().retain(|id, _| handle.shared.layout(*id).is_some());
                #[cfg(not(madsim))]
                if directory.version() > 0 {
                    let data_dir = data_dir.clone();
                    _ = kotoba_runtime::tasks::blocking(move || {
                        if let Err(error) = delete_folders(&data_dir, &directory) {
                            tracing::warn!(
                                "files of a purged or repartitioned database cannot be deleted: {error}"
                            );
                        }
                    })
                    .await;
                }
                changes.changed().await.expect("the sender is held here");
            }
        };
        tokio::select! {
            biased;
            () = handle.commands.closed() => {}
            _ = join(scrubber(Arc::clone(&serving.transactions)).run(), following) => {}
        }
    }
}

/// A failed deletion is retried at the next change of the directory, and at the next start.
#[cfg(not(madsim))]
fn delete_folders(
    data_dir: &std::path::Path,
    directory: &kotoba_placement::database::Directory,
) -> std::io::Result<()> {
    use kotoba_coordinator::Databases;
    use kotoba_placement::database::LayoutId;

    let (all, mut layouts) = (data_dir.join(Databases::FOLDER), vec![LayoutId::GENESIS]);
    if all.try_exists()? {
        for entry in std::fs::read_dir(all)? {
            layouts.extend(entry?.file_name().to_string_lossy().parse().map(LayoutId));
        }
    }
    for layout in layouts.into_iter().filter(|layout| directory.is_deleted(*layout)) {
        // The folder of a home layout is its database's too.
        let folder = Databases::folder(data_dir, layout);
        let folder =
            if directory.is_purged(directory.owner(layout)) { folder } else { folder.join("search") };
        if folder.try_exists()? {
            std::fs::remove_dir_all(folder)?;
        }
    }
    Ok(())
}
