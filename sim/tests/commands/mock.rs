//! A workspace whose cargo and madsim program are shell scripts, because the real build takes minutes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

pub(crate) struct Workspace(pub(crate) PathBuf);

impl Workspace {
    pub(crate) fn new(name: &str) -> Self {
        let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("commands").join(name);
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(root.join("sim/corpus/program")).expect("a directory");
        fs::write(root.join("sim/corpus/case.json"), r#"{"short":true,"seed":1}"#).expect("a file");
        fs::write(root.join("sim/corpus/program/case.json"), r#"{"engine":"madsim","seed":1}"#)
            .expect("a file");
        Self(root)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.0.join(name), text).expect("a file");
    }

    /// The file `runs` has the arguments of each madsim run.
    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).expect("a file")
    }

    /// Runs a shell command line in which `$SIM` is the simulator, with standard error merged into standard output.
    /// `behaviour` tells the scripts in `mock/` what to do.
    pub(crate) fn shell(&self, behaviour: &str, line: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("{} 2>&1", line.replace("$SIM", "\"$SIM\""))])
            .current_dir(&self.0)
            .env("SIM", env!("CARGO_BIN_EXE_kotoba-sim"))
            .env("CARGO", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/commands/mock/cargo"))
            .env("CARGO_MANIFEST_DIR", self.0.join("sim"))
            .env_remove("KOTOBA_SIM_ENGINE")
            .env("MOCK", behaviour);
        command
    }

    /// Returns the output of a command line, which must exit with `status`.
    pub(crate) fn run(&self, behaviour: &str, line: &str, status: i32) -> String {
        let output = self.shell(behaviour, line).output().expect("the shell starts");
        let text = String::from_utf8(output.stdout).expect("text");
        assert_eq!(output.status.code(), Some(status), "{line}\n{text}");
        text
    }
}
