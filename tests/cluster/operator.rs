//! Helpers for an operator's view: klamm's commands, and failures of machines.

use std::fs;
use std::io::Write;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::support::cluster::Cluster;

impl Cluster {
    /// Runs `klamm` with these words and this input.
    pub fn klamm(&self, words: &[&str], input: &str) -> Output {
        let mut child = Command::new(env!("CARGO_BIN_EXE_klamm"))
            .args(words)
            .env_clear()
            .env("KLAMM_BOOTSTRAP_SERVER", self.bootstrap())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        child.wait_with_output().unwrap()
    }

    /// The output of a command that must succeed.
    pub fn runs(&self, line: &str) -> String {
        let output = self.klamm(&line.split(' ').collect::<Vec<_>>(), "");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "klamm {line}: {stderr}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Writes this many records with `acks=all`.
    pub fn write(&self, topic: &str, count: usize) {
        let input: String = (0..count).map(|n| format!("{n}\n")).collect();
        let output = self.klamm(&["produce", topic, "--timeout", "60"], &input);
        assert!(output.status.success(), "{output:?}");
    }

    /// Waits until a consumer reads this many records from the beginning.
    pub fn wait_for_records(&self, topic: &str, count: usize) {
        let words = ["consume", topic, "--from-beginning", "--exit-at-end"];
        self.wait_for(&format!("{count} records in {topic}"), || {
            let read = String::from_utf8(self.klamm(&words, "").stdout).unwrap();
            (read.lines().count() == count).then_some(())
        });
    }

    /// Waits until the status has these words, and returns it as JSON.
    pub fn wait_for_status(&self, words: &str) -> Value {
        self.wait_for(&format!("a status with {words:?}"), || {
            let output = self.klamm(&["cluster", "status", "--output", "json"], "");
            let text = String::from_utf8(output.stdout).unwrap();
            text.contains(words)
                .then(|| serde_json::from_str(&text).unwrap())
        })
    }

    /// Kills these nodes at the same moment. Their next start finds that the machine has restarted.
    pub fn power_off(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.nodes[*node].pause());
        for node in nodes {
            self.nodes[*node].kill();
            let path = self.nodes[*node].data().join(".klamm-running");
            let mut marker: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            marker["bootId"] = "an earlier boot".into();
            fs::write(path, marker.to_string()).unwrap();
        }
    }

    /// Starts these nodes at the same time: each needs the others for a majority.
    pub fn start_together(&mut self, nodes: &[usize]) {
        nodes
            .iter()
            .for_each(|node| self.nodes[*node].begin_again());
        nodes
            .iter()
            .for_each(|node| self.nodes[*node].wait_until_it_serves());
    }
}
