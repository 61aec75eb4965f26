//! The report of a recovery, for people.

use crate::output::Table;
use klamm_client::words::{list, plural};
use klamm_controller::quorum::recovery::{NodeReport, Outcome, PartitionReport, Report};

/// What the nodes have, and what would be lost.
pub fn findings(report: &Report) -> String {
    let nodes: String = report.nodes.iter().map(node).collect();
    let mut table = Table::new(&["PARTITION", "REPLICAS", "IN SYNC", "OFFSETS", "RECORDS"]);
    report.partitions.iter().for_each(|it| table.row(row(it)));
    let mut text = format!("{nodes}\n{}\n", table.render());
    if !report.is_needed {
        return text;
    }
    text += &format!(
        "Voters until now: {}. Lost nodes: {}. Nodes that may return with their data: {}.\n",
        list(&report.voters),
        list(&report.lost_nodes),
        list(&report.returning_nodes),
    );
    for (outcome, words) in [
        (Outcome::Kept, "Kept, from an in-sync replica"),
        (Outcome::OnReturningNode, "Kept if the other nodes return"),
        (Outcome::MayLoseNewest, "The newest records may be lost"),
        (Outcome::Lost, "All records are lost"),
    ] {
        let partitions = report.partitions.iter();
        let count = partitions.filter(|it| it.outcome == outcome).count();
        if count > 0 {
            text += &format!("{words}: {}.\n", plural(count as i64, "partition"));
        }
    }
    if report.lost_metadata_entries > 0 {
        let count = plural(report.lost_metadata_entries as i64, "change");
        text += &format!("Lost from the metadata: at least {count}.\n");
    }
    text += "If the cluster ran on without the given nodes, its later topics, configs and records are lost, too.\n";
    if report.has_bucket {
        text += "The cluster has a backup. This recovery uses only the uploads that these nodes know about, or whose records they have. \
                 Compare with `klamm backup restore --from-bucket URL --dry-run` first: the restore may keep more.\n";
    }
    text
}

fn node(node: &NodeReport) -> String {
    let mut text = format!(
        "Node {} in {}: metadata up to term {}, offset {}.\n",
        node.node,
        list(node.directories.iter().map(|dir| dir.display())),
        node.metadata_term,
        node.metadata_offset,
    );
    if node.missing_directories > 0 {
        text += &format!(
            "  Data directories of this node that are not given: {}. If they exist, add them to --data with commas.\n",
            node.missing_directories
        );
    }
    if !node.unknown_logs.is_empty() {
        text += &format!(
            "  Logs that the metadata does not know stay on the disk, and are not served: {}.\n",
            node.unknown_logs.join(", ")
        );
    }
    text
}

fn row(partition: &PartitionReport) -> [String; 5] {
    let logs = partition.logs.iter();
    let logs = logs.map(|log| format!("{}:{}..{}", log.node, log.start_offset, log.end_offset));
    let outcome = match partition.outcome {
        Outcome::Kept => "kept",
        Outcome::OnReturningNode => "on a node that may return",
        Outcome::MayLoseNewest => "newest may be lost",
        Outcome::Lost => "lost",
    };
    [
        format!("{}:{}", partition.topic, partition.partition),
        list(&partition.replicas),
        list(&partition.in_sync),
        list(logs),
        outcome.to_owned(),
    ]
}

pub fn unchanged(report: &Report) -> &'static str {
    match report.is_needed {
        true => "Nothing was changed.\n",
        false => {
            "Nothing was changed: the node is the only voter, and needs no recovery. Start it.\n"
        }
    }
}

pub fn next_steps(report: &Report) -> String {
    let first = report.nodes[0].node;
    let given = report.nodes[1..].iter().map(|it| it.node);
    let others: Vec<_> = given.chain(report.returning_nodes.clone()).collect();
    if report.is_new_cluster {
        let others = match others.is_empty() {
            true => String::new(),
            false => format!(
                " Then start the other nodes ({}) with --join and the address of node {first}.",
                list(&others)
            ),
        };
        return format!(
            "Created the cluster {}. Start node {first} at an address of its own.{others}\n\
             Remove cluster.secret and controller.quorum.bootstrap.servers of the original cluster from the configuration. \
             If the cluster is secured, clients keep their passwords, and need the new address and the security/ca.pem that the start writes. The old files for clients now end in .original.\n",
            report.cluster_id
        );
    }
    let mut text = format!("Recovered: node {first} is the only voter. Start it.\n");
    if !others.is_empty() {
        text += &format!(
            "Then start the nodes that remain, with this version of klamm: {}.\n",
            list(&others)
        );
    }
    if !report.lost_nodes.is_empty() {
        text += &format!(
            "For each lost node ({}), start an empty node with --join and --set node.id=ID. Until then, writes with acks=all may lack in-sync replicas.\n\
             Never start the old directories of the lost nodes again.\n",
            list(&report.lost_nodes)
        );
    }
    text
}
