//! Data directories, backups and the program's other files are closed to the other accounts of the machine.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::Command,
};

use crate::{backup::restore, command::without_settings, harness::Cluster, history::start_alone, program};

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_directories_and_backups_give_others_no_rights() {
    let mut cluster = Cluster::prepare(1, 1);
    let (data, new, prepared) =
        (cluster.nodes[0].data_dir.clone(), cluster.path("a/new"), cluster.path("prepared"));
    cluster.launch(0);
    cluster.until_serving().await;
    fs::create_dir(&prepared)
        .and_then(|()| fs::set_permissions(&prepared, Permissions::from_mode(0o755)))
        .unwrap();
    for backup in [&new, &prepared] {
        cluster.command(&["backup", backup.to_str().unwrap()]).await.success();
    }
    assert_eq!([mode(&data), mode(&new), mode(&prepared)], [0o700, 0o700, 0o750]);
    cluster.begin_anew();
    restore(&new, &cluster, 0).await.success();
    assert_eq!(mode(&data), 0o700);

    // An earlier release left it so, and other programs may rely on that.
    fs::set_permissions(&data, Permissions::from_mode(0o755)).unwrap();
    cluster.launch(0);
    cluster.until_logged(0, "chmod o=").await;
    assert_eq!(mode(&data), 0o755);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exports_and_rejects_give_others_no_rights() {
    let (cluster, _) = start_alone(1, "").await;
    let [table, rejects, tables, dump] =
        ["people.csv", "rejects", "tables", "dump"].map(|name| cluster.path(name));
    let text = |path: &Path| path.to_str().unwrap().to_owned();
    fs::write(&table, "id,name\n1,Ann\n").unwrap();
    cluster.command(&["import", &text(&table), "--rejects", &text(&rejects)]).await.success();
    cluster.command(&["export", "--format=parquet", "--directory", &text(&tables)]).await.success();
    let redirected = fs::File::create(&dump).unwrap();
    redirected.set_permissions(Permissions::from_mode(0o644)).unwrap();
    let mut export = Command::new(program());
    without_settings(&mut export);
    export.args(["export", "--endpoints", &cluster.nodes[0].address]).stdout(redirected);
    assert!(export.status().unwrap().success());
    assert_eq!([mode(&rejects), mode(&tables), mode(&dump)], [0o600, 0o700, 0o600]);
    cluster.finish();
}
