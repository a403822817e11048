//! Commands that destroy data, with a server and without a terminal.

use super::records::Server;
use super::text;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn a_dry_run_fails_with_the_message_of_its_command() {
    let server = Server::start();
    server.succeed(&words("topic create t --partitions 2 --config deletion.protection=true"), b"");
    server.succeed(&words("topic create paused --config table.mode=columns"), b"");
    server.succeed(&words("topic alter paused --config table.mode=off"), b"");
    for command in [
        "topic delete t",
        "topic alter t --partitions 1",
        "group delete missing",
        "queue delete missing",
        "queue purge missing",
        "queue reset missing --to latest",
        "table drop t",
        "table rebuild paused --yes",
        "table skip-damaged paused",
        "table repair paused --begin",
        "schema delete missing",
        "mirror delete missing",
    ] {
        let message = |line: &str| server.fail(&words(line), b"");
        assert_eq!(message(&format!("{command} --dry-run")), message(command), "{command}");
    }
}

#[test]
fn a_script_is_told_what_it_removes_and_in_which_cluster() {
    let server = Server::start();
    server.succeed(&words("topic create t"), b"");
    server.succeed(&words("produce t"), b"one\ntwo\n");
    let cluster = format!("  cluster  {}\n", server.admin(async |admin| admin.cluster_name().await));
    let messages = |line: &str| {
        let output = server.run(&words(line), b"");
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr)
    };

    assert_eq!(messages("topic alter t --config retention.ms=-1"), "");
    let planned = server.succeed(&words("topic alter t --config retention.ms=7 --dry-run"), b"");
    let plan = format!("change topic t\n{cluster}  removes  records: at most 2\n");
    assert_eq!(planned, format!("would {plan}dry run: nothing was changed\n"));

    let announced = messages("topic delete t");
    assert!(announced.starts_with("about to ") && announced.contains(&cluster), "{announced}");
    assert!(announced.contains("records: at most 2"), "{announced}");
}

#[test]
fn a_script_needs_yes_for_a_removal_that_is_a_side_effect() {
    let server = Server::start();
    let run = |line: &str| server.succeed(&words(line), b"");
    for (topic, mode) in [("t", "columns"), ("plain", "off"), ("deleted", "off")] {
        run(&format!("topic create {topic} --config table.mode={mode}"));
        server.succeed(&["produce", topic], b"{\"id\":1}\n{\"id\":2}\n");
    }
    run("topic delete deleted");
    run("table rebuild t --yes");
    server.trim("t", 0, 1);

    for (command, loss) in [
        ("table rebuild t", "up to 1 of 2 rows"),
        ("topic alter plain --config cleanup.policy=compact", "records if keys repeat: at most 2"),
        ("cluster settings topic.undelete.ms=0", "deleted topics: 1"),
    ] {
        let refusal = server.fail(&words(command), b"");
        assert!(refusal.contains(loss) && refusal.contains("add --yes"), "{command}: {refusal}");

        let plan = run(&format!("{command} --dry-run"));
        assert!(plan.contains(loss), "{command} has changed nothing: {plan}");
        run(&format!("{command} --yes"));
    }

    run("queue create work --topic t");
    let shorter = "queue alter work --config retention.wait.ms=0";
    let refusal = server.fail(&words(shorter), b"");
    assert!(refusal.contains("jobs if overdue: at most 1") && refusal.contains("add --yes"), "{refusal}");
    run(&format!("{shorter} --yes"));
    run("queue alter work --reset retention.wait.ms");

    let growth = run("topic alter plain --partitions 2 --dry-run");
    assert!(growth.contains("removes  nothing") && growth.contains("added partitions move keys"), "{growth}");
}
