package dashboard

import (
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

const (
	// maxDownloadRows limits the rows of a download. Only one page of the API is in memory at a
	// time.
	maxDownloadRows  = 100_000
	downloadPageSize = 1000
)

// downloadLinks has the URLs that download a whole list.
type downloadLinks struct{ CSV, JSON string }

func newDownloadLinks(list string, q url.Values) downloadLinks {
	return downloadLinks{pageURL("ui/save/"+list+".csv", q), pageURL("ui/save/"+list+".json", q)}
}

// downloadSpec describes a list that can be downloaded: its API path, and the columns of its CSV
// file.
type downloadSpec struct {
	path      string
	rowsField string                      // the field of the response that has the rows
	apiParams func(url.Values) url.Values // converts the page's parameters to the API's; may be nil
	columns   []string                    // dotted paths of fields, with the API's names
	// completeRow, if set, fills in fields of a decoded row before it is written as CSV.
	completeRow func(fields map[string]any)
	// customRows, if set, supplies the rows, which are otherwise read from the API path. The list
	// of events uses it, because the API returns events oldest first.
	customRows func(*Handler, *http.Request) iter.Seq2[json.RawMessage, error]
}

var downloadSpecs = map[string]downloadSpec{
	"tasks": {path: "/v1/tasks", rowsField: "tasks", apiParams: taskAPIParams, columns: taskColumns, completeRow: addLastAttempt},
	"dead": {path: "/v1/dead/groups", rowsField: "groups", apiParams: deadAPIParams, columns: []string{
		"id", "queue", "kind", "error", "count", "first_time", "last_time", "example", "example_error",
	}},
	"queues": {path: "/v1/queues", rowsField: "queues", columns: []string{
		"name", "paused", "held_by", "scheduled", "ready", "running", "stopping", "succeeded", "dead", "cancelled", "submitted_total", "trimmed_total",
		"wanted", "oldest_ready_time", "payload_bytes", "settings.max_running", "settings.max_running_per_key", "settings.rate", "settings.share", "settings.weights", "settings.rate_per_key", "settings.max_tasks", "settings.max_bytes",
		"settings.timeout", "settings.max_attempts", "settings.priority", "settings.retain",
	}},
	"workers": {path: "/v1/workers", rowsField: "workers", apiParams: workerAPIParams, columns: []string{
		"worker_id", "state", "mode", "host", "pid", "version", "slots", "held", "stuck", "queues", "labels", "kinds", "programs", "refused", "drained",
		"open_time", "seen_time", "silent", "assigned_total", "completed_total", "failed_total", "push", "has", "taken",
	}},
	"batches": {path: "/v1/batches", rowsField: "batches", columns: []string{
		"id", "name", "request_id", "state", "first_task", "total", "scheduled", "ready", "running", "stopping", "succeeded", "dead", "cancelled",
		"submit_time", "finish_time", "cancel_time", "reason",
	}},
	"schedules": {path: "/v1/schedules", rowsField: "schedules", columns: []string{
		"name", "paused", "spec.cron", "spec.time_zone", "spec.task.queue", "spec.task.kind", "spec.misfire", "spec.overlap", "next_times", "last_time", "last_task",
		"last_refusal", "fired_total", "misfires_total", "overlaps_total", "refused_total", "create_time", "update_time", "owner", "owner_removed",
	}},
	"tokens": {path: "/v1/tokens", rowsField: "tokens", columns: []string{
		"name", "may", "expire_time", "from", "rate", "create_time", "created_by", "renewed_until", "id", "cluster_keys",
	}},
	"events": {rowsField: "events", customRows: (*Handler).eventRows, columns: []string{
		"time", "cursor", "type", "task", "generation", "state", "queue", "kind", "attempt", "fence", "worker_id", "session", "cause", "outcome", "reason", "error",
		"batch", "broadcast", "schedule", "member", "number", "count", "detail", "principal", "term", "index",
	}},
}

var taskColumns = []string{
	"id", "state", "spec.queue", "spec.kind", "spec.priority", "spec.labels", "spec.request_id", "spec.unique_key", "spec.concurrency_key",
	"submit_time", "eligible_time", "finish_time", "expire_time", "generation", "attempts", "failures", "crashes", "attempt.worker_id", "attempt.start_time",
	"attempt.deadline", "reason", "error", "batch", "schedule", "fire_time", "follows", "follows_batch", "waits_for", "parked_for.kind", "parked_for.name", "spec.needs",
	"summary",
}

// addLastAttempt gives a task that is not running its last finished attempt as the field attempt,
// so that the CSV file has the same worker and start as the task list.
func addLastAttempt(task map[string]any) {
	if ended, _ := task["ended"].([]any); task["attempt"] == nil && len(ended) > 0 {
		task["attempt"] = ended[len(ended)-1]
	}
}

func taskAPIParams(q url.Values) url.Values {
	if filter := parseTaskFilter(q).String(); filter != "" {
		return url.Values{"filter": {filter}}
	}
	return url.Values{}
}

func deadAPIParams(q url.Values) url.Values {
	if queue := q.Get("queue"); queue != "" {
		return url.Values{"filter.queue": {queue}}
	}
	return url.Values{}
}

func workerAPIParams(q url.Values) url.Values {
	return url.Values{"consistency": {"STALE"}, "gone": {strconv.FormatBool(q.Get("gone") != "")}}
}

// serveDownload streams a list as a CSV or JSON file. An error after the first row aborts the
// connection, so that the user does not mistake a partial file for a complete one.
func (h *Handler) serveDownload(w http.ResponseWriter, r *http.Request) {
	name, format, _ := strings.Cut(r.PathValue("file"), ".")
	list, ok := downloadSpecs[name]
	if !ok || (format != "csv" && format != "json") {
		h.showError(w, r, http.StatusNotFound, "There is no list with this name to export.")
		return
	}
	rows := h.apiRows(list, r)
	if list.customRows != nil {
		rows = list.customRows(h, r)
	}
	next, stop := iter.Pull2(rows)
	defer stop()
	row, err, more := next() // read a row before sending the headers, so that a rejection gets an error page
	if err != nil {
		status, detail := errorStatus(err)
		h.showError(w, r, status, detail)
		return
	}
	file := newRowWriter(w, list, format)
	header := w.Header()
	header.Set("Content-Type", file.contentType())
	header.Set("Content-Disposition", fmt.Sprintf("attachment; filename=taskraft-%s.%s", name, format))
	header.Set("Taskraft-Most-Rows", strconv.Itoa(maxDownloadRows))
	for n := 0; more && err == nil; n++ {
		if n == maxDownloadRows {
			break
		}
		if err = file.add(row); err == nil {
			row, err, more = next()
		}
	}
	if err == nil {
		err = file.finish(more)
	}
	if err != nil {
		panic(http.ErrAbortHandler)
	}
}

// apiRows yields the rows of a list, reading the API's pages as needed.
func (h *Handler) apiRows(list downloadSpec, r *http.Request) iter.Seq2[json.RawMessage, error] {
	return func(yield func(json.RawMessage, error) bool) {
		q := url.Values{}
		if list.apiParams != nil {
			q = list.apiParams(r.URL.Query())
		}
		if list.rowsField != "tokens" { // the token list is not paginated
			q.Set("page_size", strconv.Itoa(downloadPageSize))
		}
		for {
			status, body := h.callAPIBody(r, http.MethodGet, pageURL(list.path, q), nil)
			var page map[string]json.RawMessage
			var rows []json.RawMessage
			if status != http.StatusOK || json.Unmarshal(body, &page) != nil {
				yield(nil, &pageError{status, apiErrorText(status, body)})
				return
			}
			token := ""
			_ = json.Unmarshal(page["next_page_token"], &token) // absent on the last page
			_ = json.Unmarshal(page[list.rowsField], &rows)     // absent if there are no rows
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
			if token == "" {
				return
			}
			q.Set("page_token", token)
		}
	}
}
