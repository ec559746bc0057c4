//! `causet init`. The system tests run the cluster that it describes.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::files::{TempDir, temp_dir};
use crate::support::{Finished, causet, run};

const TWO_REGIONS: &str = "init --region east=east-1,east-2 --region west.eu=west-1,fd00::2";

fn run_in(dir: &TempDir, arguments: &str) -> Finished {
    let mut command = causet(&arguments.split(' ').collect::<Vec<_>>());
    command.current_dir(dir.path());
    run(command)
}

#[test]
fn its_files_are_valid_and_its_secrets_are_private_and_not_printed() {
    let dir = temp_dir();
    let output = run_in(&dir, TWO_REGIONS).expect_code(0).stdout;
    for name in [
        "app.token",
        "credentials/admin-token",
        "credentials/ca-key.pem",
    ] {
        let path = dir.path().join(name);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
        assert!(!output.contains(fs::read_to_string(path).unwrap().trim()));
        let mut copies = output.lines().filter(|it| it.trim().starts_with("install"));
        assert!(!copies.any(|it| it.contains(name)), "{output}");
    }
    let check = "replica --check --config causet.toml --socket-address [fd00::2]:8090";
    let settings = run_in(&dir, check).expect_code(0).stdout;
    assert!(settings.contains(r#"redis-site = "west.eu""#), "{settings}");
    assert!(
        settings.contains(r#"redis-global-site = "east""#),
        "{settings}"
    );
    assert!(settings.contains(r#"redis-global-word = "global""#));
    assert!(settings.contains("1=cache,2=queue:east,3=queue:west.eu"));
}

#[test]
fn it_writes_nothing_beside_a_file_of_its_own_names() {
    for name in [
        "causet.toml",
        "credentials",
        "app.token",
        "haproxy-east.cfg",
    ] {
        let dir = temp_dir();
        fs::write(dir.path().join(name), "mine").unwrap();
        assert!(
            run_in(&dir, TWO_REGIONS)
                .expect_code(1)
                .stderr
                .contains(name)
        );
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert_eq!(fs::read(dir.path().join(name)).unwrap(), b"mine");
    }
}

#[test]
fn a_mistake_in_the_regions_is_named_and_writes_nothing() {
    let dir = temp_dir();
    for (regions, expected) in [
        ("east", "expected NAME=HOST"),
        ("east=", "has no node"),
        ("east=a,b,west=c,d", "repeat the flag"),
        ("east=a;b", "is not a node"),
        ("east=a --region west=A", "is listed twice"),
        ("east=a --region EAST=b", "is listed twice"),
        ("east=a:6379", "has the Redis port"),
        ("east=a:1,a:2", "the same Redis port"),
        ("../east=a", "is not the name of a region"),
    ] {
        let error = run_in(&dir, &format!("init --region {regions}"))
            .expect_code(2)
            .stderr;
        assert!(error.contains(expected), "{regions}: {error}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn each_cluster_gets_a_name_of_its_own() {
    let [first, second] = [(); 2].map(|()| {
        let dir = temp_dir();
        run_in(&dir, TWO_REGIONS).expect_code(0);
        let file = fs::read_to_string(dir.path().join("causet.toml")).unwrap();
        let name = file.lines().find(|it| it.starts_with("cluster-name"));
        name.unwrap().to_owned()
    });
    assert_ne!(first, second);
}
