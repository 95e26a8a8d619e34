package web_test

import (
	"strings"
	"testing"
)

func callBlobs(m *master) {
	m.want(200, "POST", "/v1/blobs:prepare", `{"queue": "documents", "size": 4}`)
	ref := m.want(200, "POST", "/v1/blobs?queue=documents", "text").text("blob")
	id := m.want(201, "POST", "/v1/tasks", `{"queue": "documents", "payload_blob": "`+ref+`"}`).text("id")
	m.refused(m.call("GET", "/v1/tasks/"+id, ""), 409, "LARGE_VALUE", "/blobs/payload")
	m.want(200, "GET", "/v1/tasks/"+id, "", "Taskraft-Blobs", "1")
	m.refused(m.call("GET", "/v1/tasks/"+id+"/blobs/result", ""), 404, "BLOB_GONE", "result")
	m.want(200, "POST", "/v1/attachments:release", `{"ids": [`+id+`]}`)
}

func TestBlobsPassThroughEveryMaster(t *testing.T) {
	t.Parallel()
	for _, m := range startMasters(t, 3) {
		value := strings.Repeat("<script>"+m.addr, 50_000)
		m.refused(m.call("POST", "/v1/blobs?task=9&fence=9", value), 409, "ATTEMPT_ENDED", "")
		m.refused(m.call("POST", "/v1/blobs?queu=a", "x"), 400, "MALFORMED_REQUEST", "queu")
		ref := m.want(200, "POST", "/v1/blobs", value, "Content-Type", "text/html").text("blob")
		id := m.want(201, "POST", "/v1/tasks", `{"content_type": "text/html", "payload_blob": "`+ref+`"}`).text("id")
		m.want(200, "POST", "/v1/blobs?sha256="+ref[:64], value) // it is answered before its body is read
		link := "ui/tasks/" + id + "/" + ref
		if !strings.Contains(m.page("/ui/tasks/"+id), link) {
			t.Errorf("the task's page lacks %s", link)
		}
		for _, path := range []string{"/" + link, "/v1/tasks/" + id + "/blobs/payload"} {
			if resp, got := m.get(path); got != value || resp.Header.Get("Content-Type") != "application/octet-stream" {
				t.Errorf("%s: %d bytes, %v", path, len(got), resp.Header)
			}
		}
	}
}
