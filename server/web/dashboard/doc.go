// Package dashboard serves a master's web UI, which shows the cluster live and offers the actions
// of the command line.
//
// The server renders the pages (pages/*.html, html/template). They are readable without JavaScript,
// and actions are plain forms. A few ES modules (static/*.js) keep an open page up to date. live.js
// listens to server-sent events, whose ids are log positions (INDEX.SUB), and fetches the page
// again when the state has changed. stream.js watches the master's heartbeats, and status.js shows the
// state of that contact. If the master fails, failover.js continues on another master at the same
// index. There arrival.js hides the page until it has its input back, and focus.js restores the caret.
// morph.js patches the differences into the page, forms.js keeps input with its form's hidden
// fields, and submit.js follows a form from the press of its button to the next page. swaps.js rejects
// the press of a button that has just replaced another. charts.js shows the values under the pointer,
// times.js converts times to the viewer's zone, and texts.js searches and copies long texts.
//
// A page loads no script, font or image from another origin. A Content-Security-Policy with Trusted
// Types enforces that.
//
// Templates look up exported fields and methods by name at run time, so the compiler does not
// notice if one of them is renamed.
//
// # Lists and wording
//
// A page that shows a part of a list says so, and links to the rest (page_paging.go). Pages are
// written for the developers of applications. Raft terms, log indexes, fencing tokens and the like
// appear only on the Cluster page, or in a collapsed element <details class="internals">.
//
// # Actions
//
// Every form changes the cluster through Handler.perform. The form's request id makes it take effect once
// (action_intent.go). Its revision of the target (action_revision.go) or its preview (action_preview.go)
// binds it to what its page has shown. The result and its undo travel in the URL of the next page
// (action_outcome.go). To add a button, add a row to action_table.go, and a case to the test that walks that
// table. A form's call ids are derived from the form, so any master recognizes a repeat.
//
// # Access control
//
// If the cluster requires tokens, users log in with a code (auth_login.go) or by single sign-on
// (auth_sso.go). An open page holds a ticket for each other master, because the browser has no
// login there. A page shows and offers only what its viewer is permitted (auth_viewer.go). Pages
// read through the API, or through the viewer's scope (scope.go). A cache either has that scope in
// its key, or is filtered when it is read.
//
// # Files
//
// dashboard.go has the Handler and its routes, scope.go reads the state for a viewer, and api.go
// calls the HTTP API. The name of every other file starts with its subject:
//   - action: buttons that change something, with their confirmations, results and undos.
//   - auth: logins, single sign-on, the viewer's permissions, and the pages of tokens.
//   - batch, broadcast: their lists and pages.
//   - chart: chart_sampler.go samples the state every five seconds, and package timeseries stores
//     the samples. chart_series.go turns them into lines, which package chart draws.
//     chart_sparklines.go has the small charts in lists.
//   - cluster: the Cluster page and the list of past leaders.
//   - download: lists as files. They are built from API responses, so they use the API's field
//     names and omit what the viewer may not see.
//   - error: the Errors page, which groups errors by the titles of package traceback. It merges the
//     groups of dead tasks with the failed attempts that package timeseries has counted.
//   - event: the Events page.
//   - health: the banner above every page. While a page is open, its master polls the other masters
//     every two seconds in the background, so that no page waits for a master that hangs.
//     health_alerts.go adds new errors, failing queues and failing schedules.
//   - page: parts that all pages share, such as forms, filters, links, template functions and live
//     updates, and the overview.
//   - queue: a queue's page, charts and limits, and the detection of queues that have become slow
//     or started to fail.
//   - schedule: schedules, their form and their backfill.
//   - search: the search box. It uses the state's indexes, and scans a bounded amount of whatever
//     has no index.
//   - task: the task list and a task's page, with its payloads, output, related tasks and timeline.
//     Package timeline builds the timeline from the events that task_event_cache.go caches.
//   - worker, workflow: their lists, and a worker's page.
package dashboard
