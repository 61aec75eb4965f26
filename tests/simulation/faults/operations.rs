//! The commands that an operator has begun. Each runs beside the following steps, is killed when the
//! cluster heals, and is then completed or undone by another command, which must succeed.

use super::commands::{Running, begin, succeeds};
use super::plan::Operation;
use klamm_base::ids::BrokerId;

#[derive(Default)]
pub struct Operations {
    running: Vec<Running>,
    /// The commands that end them.
    left: Vec<String>,
    /// The node that is being removed. The operator must also stop it, so the cluster completes this.
    pub leaving: Option<BrokerId>,
}

impl Operations {
    /// `node` is the one that the step aims at; `options` say where the cluster is.
    pub fn begin(&mut self, operation: Operation, node: BrokerId, options: &str) {
        let voters =
            |count| format!("config alter --broker-defaults --add-config cluster.voters={count}");
        let (first, last) = match operation {
            Operation::Remove => {
                self.leaving = Some(node);
                let removal = begin(&format!("klamm cluster remove {node} {options}"));
                return self.running.push(removal);
            }
            Operation::Rebalance => ("cluster rebalance".into(), "cluster rebalance".into()),
            Operation::Drain => (
                format!("cluster drain {node}"),
                format!("cluster resume {node}"),
            ),
            Operation::Empty => (
                format!("cluster remove {node} --keep"),
                format!("cluster remove {node} --cancel"),
            ),
            Operation::FiveVoters => (voters(5), voters(3)),
            Operation::RemoveVoter => (
                format!("cluster voters remove {node}"),
                format!("cluster voters auto {node}"),
            ),
            Operation::AddVoter => (
                format!("cluster voters add {node}"),
                format!("cluster voters auto {node}"),
            ),
        };
        self.running
            .push(begin(&format!("klamm {first} {options}")));
        self.left.push(last);
    }

    pub fn interrupt(&mut self) {
        self.running.clear();
    }

    pub fn are_running(&mut self) -> bool {
        self.running.retain(|command| !command.has_ended());
        !self.running.is_empty()
    }

    pub fn are_complete(&self) -> bool {
        self.left.is_empty()
    }

    /// One attempt to end the operations.
    pub async fn complete(&mut self, options: &str) -> Result<(), String> {
        while let Some(line) = self.left.last() {
            succeeds(format!("klamm {line} {options}")).await?;
            self.left.pop();
        }
        Ok(())
    }
}
