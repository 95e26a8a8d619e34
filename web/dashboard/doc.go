// Package dashboard is the web page of a master: what the cluster does, live, and
// the actions of the command line.
//
// Pages are written by the server (pages/*.html, html/template) and readable without
// JavaScript; actions are plain forms. A few ES modules (static/*.js) keep an open
// page true: live.js listens to a stream of server-sent events whose ids are
// INDEX.SUB of the log, and lets the page be read again when the table has changed;
// morph.js changes what differs; charts.js shows values where somebody points;
// times.js writes times in the viewer's zone. When the
// master behind the page is lost, live.js goes on at another one, at the same index.
//
// Package history keeps what sample.go sees of the table every five seconds. series.go makes lines
// of it, and package chart draws them. traces.go has the small lines of lists.
//
// The page of a task (task.go) has its time line, which package tasklife tells and taskline.go draws;
// trails.go remembers the events for it. What users and their programs wrote is prepared by
// tasktext.go, readable.go and program.go, and searched and copied by texts.js. relations.go finds
// the tasks around one.
//
// Errors are grouped by the titles of package traceback. causes.go joins the groups of dead tasks with
// the failed attempts that the history has counted, and errorpages.go shows them. queuetrends.go finds
// the queues that have become slow or begun to fail. alerts.go turns both into lines of the banner.
//
// Where callers need a token, people log in with a code (login.go). An open page has a ticket for
// each other master, since its browser has no session there. What a page shows and offers follows
// the rights of its viewer (rights.go). Pages read through the API, or through the viewer's scope
// (scope.go). A cache either has that scope in its key, or is filtered when it is read.
//
// Every page begins with what is wrong in the cluster (trouble.go). While somebody looks, each master
// asks the others every two seconds how they are (watch.go, sight.go), so that no page waits for one
// that hangs. Actions show first what they would change (confirm.go), and can be taken back (undo.go).
// The search (find.go, look*.go) goes through the table's indexes and looks at a bounded part of what
// has none. Lists are saved as files (save.go) from the answers of the API, so that they have its names
// and leave out what their reader may not see.
//
// Nothing comes from elsewhere: no script, font or image, by a Content-Security-Policy
// with Trusted Types.
package dashboard
