//! Groups the commands in the help by task, with the everyday ones first. clap has only one list.

use std::fmt::Write;

use clap::Command;

/// Headings, each with the names of its commands.
type Groups = &'static [(&'static str, &'static str)];

pub const OF_KLAMM: Groups = &[
    ("Every day", "serve topic produce consume group doctor"),
    ("Applications", "schema share transaction"),
    (
        "Operation",
        "cluster config apply export backup link health",
    ),
    ("Security", "user acl quota login logout whoami audit"),
    ("Tools", "bench dump completion man version"),
];

const OF_TOPIC: Groups = &[
    ("Every day", "list create describe alter delete offsets"),
    ("Records", "copy delete-records restore erase"),
    ("Partitions and replicas", "replicate reassign"),
];

const OF_CLUSTER: Groups = &[
    (
        "Every day",
        "status events info brokers connections log-dirs",
    ),
    (
        "Nodes and disks",
        "token rebalance drain resume remove move-logs",
    ),
    ("After a failure", "elect recover"),
    ("Internals", "quorum voters features api-versions"),
];

/// Leaves commands with a short list as they are.
pub fn grouped(command: Command) -> Command {
    let groups = match command.get_name() {
        "klamm" => OF_KLAMM,
        "topic" => OF_TOPIC,
        "cluster" => OF_CLUSTER,
        _ => return command,
    };
    let width = command
        .get_subcommands()
        .map(|it| it.get_name().len())
        .max()
        .unwrap_or(0);
    let styles = command.get_styles();
    let (heading, literal) = (styles.get_header(), styles.get_literal());
    let (mut list, mut count) = (String::new(), 0);
    for (title, names) in groups {
        let _ = writeln!(list, "{heading}{title}:{heading:#}");
        for name in names.split(' ') {
            let inner = command
                .find_subcommand(name)
                .expect("a group names existing commands");
            let about = inner
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            let _ = writeln!(list, "  {literal}{name:width$}{literal:#}  {about}");
            count += 1;
        }
        list.push('\n');
    }
    debug_assert_eq!(
        count,
        command
            .get_subcommands()
            .filter(|it| !it.is_hide_set())
            .count(),
        "each command needs a group"
    );
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{heading}Options:{heading:#}\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `visit` with the path of each command that has none below it.
    fn each_leaf(command: &Command, path: &str, visit: &mut dyn FnMut(&str, &Command)) {
        if !command.has_subcommands() {
            visit(path, command);
        }
        for inner in command.get_subcommands() {
            each_leaf(inner, &format!("{path} {}", inner.get_name()), visit);
        }
    }

    #[test]
    fn help_begins_with_the_everyday_commands() {
        let help = crate::command().render_help().to_string();
        assert!(help.contains("\n\nEvery day:\n  serve "), "{help}");
    }

    #[test]
    fn each_command_that_deletes_or_moves_has_a_dry_run() {
        const VERBS: &str = "abort alter delete drain elect fence move promote purge reassign rebalance \
            recopy recover redrive remove replicate reset restore resume skip take";
        let mut count = 0;
        each_leaf(&crate::command(), "klamm", &mut |path, command| {
            let verb = command.get_name().split('-').next();
            if VERBS.split_whitespace().any(|it| Some(it) == verb) {
                let mut options = command.get_arguments();
                assert!(options.any(|it| it.get_long() == Some("dry-run")), "{path}");
                count += 1;
            }
        });
        assert!(count > 30, "{count}");
    }

    #[test]
    fn help_shows_one_name_for_each_option() {
        each_leaf(&crate::command(), "klamm", &mut |path, command| {
            for option in command.get_arguments() {
                let name = option.get_long().unwrap_or_default();
                assert!(
                    option.get_visible_aliases().unwrap_or_default().is_empty(),
                    "{path} --{name}"
                );
            }
        });
    }

    #[test]
    fn help_of_consume_has_the_compact_layout() {
        let help = crate::command().try_get_matches_from(["klamm", "consume", "--help"]);
        let help = help.unwrap_err().to_string();
        assert!(help.lines().count() < 170, "{help}");
    }
}
