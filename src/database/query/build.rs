//! Sets `cfg(unoptimised)`, because stack frames are several times larger without optimisation. `debug_assertions` is no substitute:
//! a profile can turn it off and leave the code unoptimised.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(unoptimised)");
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimised");
    }
}
