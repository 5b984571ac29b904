//! What the crate contains is what its `.proto` files say. After a change of theirs:
//! `UPDATE_GOLDEN=1 cargo test -p kotoba-db-cluster-proto`.

use std::{env, fs, path::Path};

use prost::Message as _;

#[test]
fn the_generated_code_is_of_todays_proto_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let descriptors = protox::compile(["kotoba/cluster/v1/cluster.proto"], [root.join("proto")])
        .expect("the files are sound");
    let out = tempfile::tempdir().expect("a temporary directory");
    let encoded = descriptors.encode_to_vec();
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::codec::Codec")
        .out_dir(out.path())
        .compile_fds(descriptors)
        .expect("code can be generated");
    let code = fs::read(out.path().join("kotoba.cluster.v1.rs")).expect("it was generated");
    for (name, expected) in [("kotoba.cluster.v1.rs", code), ("kotoba.cluster.v1.bin", encoded)] {
        let path = root.join("src/generated").join(name);
        if env::var_os("UPDATE_GOLDEN").is_some() {
            fs::write(&path, &expected).expect("it can be written");
        }
        let found = fs::read(&path).expect("it is there");
        assert!(found == expected, "{name} is not what the .proto files say: see the top of this file");
    }
}
