package workercmd

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/command"
)

// A worker that only calls a webhook leaves command tasks to other workers, because the application
// would take them for ordinary payloads.
func TestWebhookOnlyWorkerRejectsCommands(t *testing.T) {
	w, cfg := &workerConfig{post: postConfig{url: "http://127.0.0.1:1/"}}, worker.DefaultConfig()
	if err := w.setHandlers(&cfg, command.Config{}); err != nil {
		t.Fatal(err)
	}
	h := cfg.Handlers[taskarg.ProgramKind]
	if h == nil || cfg.Default == nil {
		t.Fatalf("handlers %v and default %v, want one of each", cfg.Handlers, cfg.Default)
	}
	if _, err := h(t.Context(), &worker.Task{Kind: taskarg.ProgramKind}); err == nil {
		t.Error("a program was posted")
	}
}
