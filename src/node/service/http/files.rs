//! The files of the page, which are part of the program. They are the same for everybody, and hold no data.

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The type and the content of what is at a path.
pub(super) fn at(path: &str) -> Option<(&'static str, &'static str)> {
    Some(match path {
        "/" => ("text/html; charset=utf-8", include_str!("page/index.html")),
        "/page/style.css" => ("text/css; charset=utf-8", include_str!("page/style.css")),
        "/page/icon.svg" => ("image/svg+xml", include_str!("page/icon.svg")),
        "/page/api.js" => (SCRIPT, include_str!("page/api.js")),
        "/page/cluster.js" => (SCRIPT, include_str!("page/cluster.js")),
        "/page/dom.js" => (SCRIPT, include_str!("page/dom.js")),
        "/page/graph.js" => (SCRIPT, include_str!("page/graph.js")),
        "/page/layout.js" => (SCRIPT, include_str!("page/layout.js")),
        "/page/main.js" => (SCRIPT, include_str!("page/main.js")),
        "/page/query.js" => (SCRIPT, include_str!("page/query.js")),
        _ => return None,
    })
}
