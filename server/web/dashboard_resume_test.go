package web_test

import (
	"bytes"
	"net/url"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

func TestResumeConfirmsDeletionOfDeadLetters(t *testing.T) {
	old, m := startMaster(t), startMaster(t)
	old.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
	old.failNextTask("mail", "no such host", true)
	var backup bytes.Buffer
	if _, err := old.node.Backup(t.Context(), 0, &backup); err != nil {
		t.Fatal(err)
	}
	if _, err := m.node.RestoreWith(t.Context(), &backup, cluster.RestoreOptions{Paused: true}); err != nil {
		t.Fatal(err)
	}
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"retain_dead_count": 0, "archive": "ARCHIVING_NONE"}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "deadline": "0.001s"}`)
	<-time.After(100 * time.Millisecond) // the deadline passes
	_, page := m.visit("/ui/do", url.Values{"verb": {"queue.resume"}, "target": {"mail"}, "back": {"/ui/queues"}})
	mustContain(t, "a resume", page, "Resuming expires 1 overdue task.")
	mustContain(t, "a resume", page, "Resuming deletes 1 dead letter.")
	for _, path := range []string{"resume?validate_only=true", "purge?validate_only", "pause?dry_run=1"} {
		m.wantStatus(400, "POST", "/v1/queues/mail:"+path, `{}`)
	}
	if n := m.wantStatus(200, "POST", "/v1/queues/mail:resume", `{}`).stringAt("dead_letters_deleted"); n != "1" {
		t.Errorf("the API reports %q deleted dead letters, want 1", n)
	}
}
