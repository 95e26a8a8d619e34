package post_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker/post"
)

func TestResponsesThatHoldTheQueue(t *testing.T) {
	for _, tt := range []struct {
		name       string
		status     int
		retryAfter string
		want       time.Duration // 0: the attempt fails instead
	}{
		{"429", http.StatusTooManyRequests, "120", 2 * time.Minute},
		{"429 without the header", http.StatusTooManyRequests, "", 10 * time.Second},
		{"503", http.StatusServiceUnavailable, "120", 2 * time.Minute},
		{"503 without the header", http.StatusServiceUnavailable, "", 0},
		{"500", http.StatusInternalServerError, "120", 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					w.Header().Set("Retry-After", tt.retryAfter)
					w.WriteHeader(tt.status)
				}
			}))
			defer app.Close()
			m := startWorker(t, post.Config{URL: app.URL, Hold: post.HoldQueue})
			id := submit(t, m, 1, client.Task{Queue: "mail", MaxAttempts: 1})[0]
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var q *taskraftv1.Queue
			err := localcluster.Poll(ctx, 5*time.Millisecond, "a hold or a dead task", func() bool {
				q, _ = m.Client().Queue(ctx, "mail") // an error leaves q nil
				return q.GetHeldByTask() == id || q.GetDead() == 1
			})
			if err != nil {
				t.Fatal(err)
			}
			if got := q.GetHeldUntil().AsTime().Sub(q.GetHeldSince().AsTime()); got != tt.want {
				t.Errorf("the queue is held for %v, want %v", got, tt.want)
			}
		})
	}
}
