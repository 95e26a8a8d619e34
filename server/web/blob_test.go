package web_test

import (
	"net/url"
	"strings"
	"testing"
)

func callBlobs(m *testMaster) {
	m.wantStatus(200, "POST", "/v1/blobs:prepare", `{"queue": "documents", "size": 4}`)
	ref := m.wantStatus(200, "POST", "/v1/blobs?queue=documents", "text").stringAt("blob")
	id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "documents", "payload_blob": "`+ref+`"}`).stringAt("id")
	m.wantProblem(m.call("GET", "/v1/tasks/"+id, ""), 409, "LARGE_VALUE", "/blobs/payload")
	m.wantStatus(200, "GET", "/v1/tasks/"+id, "", "Taskraft-Blobs", "1")
	m.wantProblem(m.call("GET", "/v1/tasks/"+id+"/blobs/result", ""), 404, "BLOB_GONE", "result")
	m.wantStatus(200, "POST", "/v1/attachments:release", `{"ids": [`+id+`]}`)
}

func TestBlobsPassThroughEveryMaster(t *testing.T) {
	t.Parallel()
	for _, m := range startMasters(t, 3) {
		value := strings.Repeat("<script>"+m.addr, 50_000)
		m.wantProblem(m.call("POST", "/v1/blobs?task=9&fence=9", value), 409, "ATTEMPT_ENDED", "")
		m.wantProblem(m.call("POST", "/v1/blobs?queu=a", "x"), 400, "MALFORMED_REQUEST", "queu")
		ref := m.wantStatus(200, "POST", "/v1/blobs", value, "Content-Type", "text/html").stringAt("blob")
		id := m.wantStatus(201, "POST", "/v1/tasks", `{"content_type": "text/html", "payload_blob": "`+ref+`"}`).stringAt("id")
		m.wantStatus(200, "POST", "/v1/blobs?sha256="+ref[:64], value) // the response is sent before the body is read
		link := "ui/tasks/" + id + "/" + ref
		if !strings.Contains(m.mustGetPage("/ui/tasks/"+id), link) {
			t.Errorf("the task's page lacks %s", link)
		}
		for _, path := range []string{"/" + link, "/v1/tasks/" + id + "/blobs/payload"} {
			if resp, got := m.get(path); got != value || resp.Header.Get("Content-Type") != "application/octet-stream" {
				t.Errorf("%s: %d bytes, %v", path, len(got), resp.Header)
			}
		}
	}
}

func TestRerunCopiesTheBlobOfAnotherToken(t *testing.T) {
	t.Parallel()
	w := &tenantCluster{keyedCluster: startKeyedCluster(t, 1)}
	w.tokens = map[string]string{"app": w.createToken("app", "submit", "work"), "admin": w.createToken("admin", "admin")}
	ref := findGroups(`"blob":"([^"]+)"`, w.mustSend("app", "POST /v1/blobs document"))[0]
	w.mustSend("app", `POST /v1/tasks {"payload_blob": "`+ref+`"}`)
	_, poll := w.request(w.anonClient, w.masters[0], w.tokens["app"], "POST", "/v1/workers/w:poll",
		`{"boot_id": "b", "max": 1, "poll_seq": 1, "wait": "20s", "queues": [{"queue": "default"}]}`, "Taskraft-Blobs", "1")
	w.mustSend("app", `POST /v1/workers/w:complete {"boot_id": "b", "completion": {`+findGroups(`("task":"1","fence":"\d+")`, poll)[0]+`}}`)
	w.send("admin", "POST /ui/rerun/1 queue=default")
	if got := w.mustSend("admin", "GET /v1/tasks/2/blobs/payload"); got != "document" {
		t.Errorf("the copy's payload is %q", got)
	}
}

func TestChildWithLargeResultIsNotShownAsFailed(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q"}`)
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.startAttempt("q", "1")+`, "park": {"kind": "STEP_CALL", "name": "c", "call": {"queue": "q"}}}}`)
	child := m.startAttempt("q", "2")
	ref := m.wantStatus(200, "POST", "/v1/blobs?task=2&fence="+findGroups(`(\d+)`, child)[1], "document").stringAt("blob")
	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+child+`, "result_blob": "`+ref+`"}}`)
	if page := mainElement(m.mustGetPage("/ui/tasks/1")); strings.Contains(page, "too large") || !strings.Contains(page, "ui/tasks/2") {
		t.Errorf("the parent's page:\n%s", page)
	}
}

func TestRerunFailsWithoutTheTasksFiles(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "cmd": "true"}`)
	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.startAttempt("q", "1")+`}}`)
	_, page := m.visit("/ui/rerun/1", url.Values{"payload": {`{"argv": ["true"], "return": ["out"]}`}, "queue": {"q"}})
	mustContain(t, "the form", page, "no longer has the files")
	m.wantStatus(404, "GET", "/v1/tasks/2", "")
}
