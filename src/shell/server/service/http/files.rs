//! The web console's static files, which are compiled in. They are the same for all users, and hold no data.

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The content type and contents of the file at a path.
pub(super) fn at(path: &str) -> Option<(&'static str, &'static str)> {
    Some(match path {
        "/" => ("text/html; charset=utf-8", include_str!("page/index.html")),
        "/page/style.css" => ("text/css; charset=utf-8", include_str!("page/style.css")),
        "/page/console.css" => ("text/css; charset=utf-8", include_str!("page/console.css")),
        "/page/icon.svg" => ("image/svg+xml", include_str!("page/icon.svg")),
        "/page/activity.js" => (SCRIPT, include_str!("page/activity.js")),
        "/page/api.js" => (SCRIPT, include_str!("page/api.js")),
        "/page/appearance.js" => (SCRIPT, include_str!("page/appearance.js")),
        "/page/cluster.js" => (SCRIPT, include_str!("page/cluster.js")),
        "/page/colours.js" => (SCRIPT, include_str!("page/colours.js")),
        "/page/commits.js" => (SCRIPT, include_str!("page/commits.js")),
        "/page/completion.js" => (SCRIPT, include_str!("page/completion.js")),
        "/page/console.js" => (SCRIPT, include_str!("page/console.js")),
        "/page/cypher.js" => (SCRIPT, include_str!("page/cypher.js")),
        "/page/databases.js" => (SCRIPT, include_str!("page/databases.js")),
        "/page/dom.js" => (SCRIPT, include_str!("page/dom.js")),
        "/page/downloads.js" => (SCRIPT, include_str!("page/downloads.js")),
        "/page/editor.js" => (SCRIPT, include_str!("page/editor.js")),
        "/page/explorer.js" => (SCRIPT, include_str!("page/explorer.js")),
        "/page/graph.js" => (SCRIPT, include_str!("page/graph.js")),
        "/page/layout.js" => (SCRIPT, include_str!("page/layout.js")),
        "/page/logon.js" => (SCRIPT, include_str!("page/logon.js")),
        "/page/main.js" => (SCRIPT, include_str!("page/main.js")),
        "/page/panel.js" => (SCRIPT, include_str!("page/panel.js")),
        "/page/results.js" => (SCRIPT, include_str!("page/results.js")),
        "/page/sample.js" => (SCRIPT, include_str!("page/sample.js")),
        "/page/schema.js" => (SCRIPT, include_str!("page/schema.js")),
        "/page/script.js" => (SCRIPT, include_str!("page/script.js")),
        "/page/timeline.js" => (SCRIPT, include_str!("page/timeline.js")),
        "/page/viewport.js" => (SCRIPT, include_str!("page/viewport.js")),
        _ => return None,
    })
}
