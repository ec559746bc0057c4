//! The files after `causet node` and `causet region`. `redis/growing.rs` has running nodes.

use std::collections::BTreeMap;
use std::fs;

use crate::support::files::{TempDir, temp_dir};
use crate::support::{Finished, causet, run};

const INIT: &str = "init --region east=east-1,east-2 --region west=west-1,west-2";
const FILES_OF_0_7_0: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/init-1");

struct Folder(TempDir);

impl Folder {
    fn new(init: &str) -> Self {
        let folder = Self(temp_dir());
        folder.run(init).expect_code(0);
        folder
    }

    fn run(&self, arguments: &str) -> Finished {
        let mut command = causet(&arguments.split(' ').collect::<Vec<_>>());
        command.current_dir(self.0.path());
        run(command)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn edit(&self, name: &str, old: &str, new: &str) {
        let text = self.read(name);
        assert!(text.contains(old), "{text}");
        fs::write(self.0.path().join(name), text.replace(old, new)).unwrap();
    }

    fn files(&self) -> BTreeMap<String, String> {
        let folders = ["", "credentials"].map(|it| fs::read_dir(self.0.path().join(it)).unwrap());
        let paths = folders.into_iter().flatten().map(|it| it.unwrap().path());
        let read = paths.filter_map(|it| {
            Some((
                it.file_name()?.display().to_string(),
                fs::read_to_string(it).ok()?,
            ))
        });
        read.collect()
    }

    fn certified_hosts(&self) -> String {
        let report = self.run("credentials credentials").expect_code(0).stdout;
        let (_, hosts) = report.split_once("more days, for ").unwrap();
        hosts
            .replace("127.0.0.1, ::1, ", "")
            .replace(", localhost", "")
            .trim()
            .to_owned()
    }
}

#[test]
fn adding_and_removing_keeps_the_secrets_and_the_operators_edits() {
    let folder = Folder::new(&format!("{INIT} --host balancer"));
    folder.edit(
        "causet.toml",
        "[regions]",
        "evict = 'mine/' # why\n[regions] # here",
    );
    folder.edit("haproxy-east.cfg", "maxconn 2000", "maxconn 9000 # busy");
    let mut before = folder.files();
    for change in [
        "node add east=east-3",
        "region add north=north-1,north-2 --force",
    ] {
        let unchanged = folder.files();
        let preview = folder
            .run(&format!("{change} --dry-run"))
            .expect_code(0)
            .stdout;
        assert!(
            preview.contains("would change") && preview.contains("+ "),
            "{preview}"
        );
        assert_eq!(folder.files(), unchanged);
        folder.run(change).expect_code(0);
        let changed = folder.files();
        folder.run(change).expect_code(0);
        assert_eq!(folder.files(), changed, "{change}");
    }
    assert_eq!(
        folder.certified_hosts(),
        "balancer, east-1, east-2, east-3, north-1, north-2, west-1, west-2."
    );
    assert!(
        folder
            .read("haproxy-east.cfg")
            .contains("server node3 east-3:6379 port 8090")
    );
    let check = "replica --check --config causet.toml --socket-address north-2:8090";
    let settings = folder.run(check).expect_code(0).stdout;
    assert!(
        settings.contains("2=queue:east,3=queue:west,15=queue:north"),
        "{settings}"
    );

    for change in ["node remove east-3", "region remove north --force"].repeat(2) {
        folder.run(change).expect_code(0);
    }
    assert_eq!(
        folder.certified_hosts(),
        "balancer, east-1, east-2, west-1, west-2."
    );
    let mut after = folder.files();
    assert_ne!(before.remove("cert.pem"), after.remove("cert.pem"));
    after.remove("haproxy-north.cfg.removed").unwrap();
    assert_eq!(after, before);
}

#[test]
fn a_mistake_is_named_and_changes_nothing() {
    let folder = Folder::new("init --region east=e1.invalid,e2.invalid --region west=w1.invalid");
    folder.edit(
        "causet.toml",
        "[regions]",
        "redis-home = 'west=redis/9/'\n[regions]",
    );
    let before = folder.files();
    for (change, code, cause) in [
        ("node add e3", 2, "expected REGION=HOST"),
        ("node add north=n1", 2, "causet region add"),
        ("node add east=w1.invalid", 2, "is a node of west"),
        ("node add east=e1.invalid:81", 2, "the same Redis port"),
        ("node add east=e3:6379", 2, "has the Redis port"),
        ("node remove w1.invalid", 1, "the last node of west"),
        ("node remove e9", 0, "has no node e9"),
        ("region add west=w2", 2, "causet node add"),
        ("region add north=n1 --node 127.0.0.1:1", 2, "https://"),
        (
            "region add north=n1 --node https://127.0.0.1:1",
            1,
            "add --force",
        ),
        ("region remove east --force", 1, "serves the global keys"),
        ("region remove east --successor east", 2, "one of west"),
        ("region remove west --force", 1, "under redis/9/"),
    ] {
        let output = folder.run(change).expect_code(code);
        assert!(
            (output.stdout.clone() + &output.stderr).contains(cause),
            "{output:?}"
        );
        assert_eq!(folder.files(), before, "{change}");
    }
    let elsewhere = Folder(temp_dir()).run("node remove a").expect_code(1);
    assert!(elsewhere.stderr.contains("directory of `causet init`"));
}

#[test]
fn what_the_command_cannot_edit_becomes_a_step() {
    let folder = Folder::new(INIT);
    fs::remove_file(folder.0.path().join("credentials/ca-key.pem")).unwrap();
    folder.edit("haproxy-east.cfg", " east-", " 10.0.0.");
    let steps = folder.run("node add east=east-3").expect_code(0).stdout;
    assert!(steps.contains("Get a certificate for east-3"), "{steps}");
    assert!(steps.contains("Edit haproxy-east.cfg"), "{steps}");
}

#[test]
fn no_queue_gets_database_4() {
    let folder = Folder::new(&format!("{INIT} --region north=n1 --region south=s1"));
    let file = folder.read("causet.toml");
    assert!(
        file.ends_with("15 = \"queue:north\"\n14 = \"queue:south\"\n"),
        "{file}"
    );
}

#[test]
fn the_files_of_0_7_0_take_each_change_and_keep_their_queues() {
    let folder = Folder::new("credentials credentials");
    for file in fs::read_dir(FILES_OF_0_7_0).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), folder.0.path().join(file.file_name())).unwrap();
    }
    for change in [
        "node add west=west-3",
        "node remove west-1",
        "region add south=south-1 --force",
        "region remove east --successor north",
    ] {
        folder.run(change).expect_code(0);
    }
    let check = "replica --check --config causet.toml --socket-address west-3:8090";
    let settings = folder.run(check).expect_code(0).stdout;
    for line in [
        r#"redis-global-site = "north""#,
        "1=cache,2=queue:north,3=queue:west,4=queue:north,15=queue:south",
    ] {
        assert!(settings.contains(line), "{settings}");
    }
    let balancer = folder.read("haproxy-west.cfg");
    assert!(!balancer.contains("node1"), "{balancer}");
    assert_eq!(balancer.matches(" west-3:6379").count(), 4, "{balancer}");
}

#[test]
fn line_ends_and_the_file_of_a_removed_region_stay() {
    let folder = Folder::new(INIT);
    let names = ["causet.toml", "haproxy-east.cfg"];
    for name in names {
        folder.edit(name, "\n", "\r\n");
    }
    folder.run("node add east=east-3").expect_code(0);
    for text in names.map(|it| folder.read(it)) {
        assert!(text.contains("east-3"), "{text}");
        assert_eq!(text.matches('\n').count(), text.matches("\r\n").count());
    }
    let balancer = folder.read("haproxy-west.cfg");
    folder.run("region remove west --force").expect_code(0);
    assert_eq!(folder.read("haproxy-west.cfg.removed"), balancer);
}
