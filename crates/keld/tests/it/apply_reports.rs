//! `keld apply` with SQL views and dashboards: their order, changes, mistakes and pruning.

use std::fs;

use crate::Dev;
use crate::record_search::{ok, refused};

#[test]
fn views_are_created_changed_and_pruned_in_dependency_order() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with_sql(&root.path().join("data"));
    let cluster = root.path().join("cluster");
    let write = |name: &str, text: &str| {
        let path = cluster.join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        fs::write(path, text).expect("written");
    };
    let remove = |name: &str| fs::remove_file(cluster.join(name)).expect("removed");
    let command = format!("apply --prune -f {}", cluster.display());
    let apply = || {
        Vec::from_iter(ok(&dev, &command, "").lines().filter_map(|it| it.split(':').next()))
            .join(", ")
    };

    write("owned", "topic:*\nview:*\npipe:*\ndashboard:*");
    write("topics/orders.properties", "");
    write("views/orders.sql", "create table orders (cents bigint)");
    write("views/large.sql", "create stream large as select cents from orders where cents > 9");
    write("views/amount.sql", "create view amount as select sum(cents) as cents from Large");
    write("pipes/alerts.properties", "from=large\nto=alerts");
    write("dashboards/a%2Fb.sql", "-- panel number: Sum\r\nselect * from amount");
    assert_eq!(
        apply(),
        "create topic orders, create table orders, create stream large, create pipe alerts, create view amount, create dashboard a/b"
    );

    write(
        "views/amount.sql",
        "-- Sum\nCREATE VIEW amount AS\nSELECT sum(cents) AS cents FROM Large;",
    );
    assert_eq!(apply(), "no changes");
    write(
        "views/large.sql",
        r#"create stream large with ("retention.ms" = '-1') as select cents from orders where cents > 5"#,
    );
    assert_eq!(apply(), "change topic large, change stream large");

    for (text, reason) in [
        ("create view x as select * from ordres", "it reads ordres"),
        ("create stream x as select * from x", "x reads itself"),
        ("create view y as select 1", "name it y.sql"),
        ("drop stream large", "expected one CREATE"),
    ] {
        write("views/x.sql", text);
        let error = refused(&dev, &command);
        assert!(error.contains("views/x.sql") && error.contains(reason), "{error}");
    }

    ["views/x.sql", "views/large.sql", "dashboards/a%2Fb.sql"].into_iter().for_each(remove);
    assert_eq!(apply(), "delete dashboard a/b");
    write("owned", "view:*\npipe:*");
    ["views/amount.sql", "pipes/alerts.properties"].into_iter().for_each(remove);
    assert_eq!(apply(), "delete pipe alerts, delete view amount, delete stream large");
    dev.stop();
}
