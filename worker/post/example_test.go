package post_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/post"
)

// fromTaskraft reports whether a request is signed with key, and was sent recently.
func fromTaskraft(h http.Header, body []byte, key string) bool {
	secret, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(key, "whsec_"))
	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%s.%s.%s", h.Get("webhook-id"), h.Get("webhook-timestamp"), body)
	own := []byte("v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	sent, _ := strconv.ParseInt(h.Get("webhook-timestamp"), 10, 64)
	fresh := time.Since(time.Unix(sent, 0)).Abs() < 5*time.Minute
	same := func(given string) bool { return hmac.Equal(own, []byte(given)) }
	return fresh && slices.ContainsFunc(strings.Fields(h.Get("webhook-signature")), same)
}

// This example shows an application that accepts only requests that the worker has signed.
func ExampleHandler() {
	dir, err := os.MkdirTemp("", "post-")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	keyFile := filepath.Join(dir, "sign.key")
	if err := post.WriteKey(keyFile); err != nil {
		fmt.Println(err)
		return
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		fmt.Println(err)
		return
	}
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !fromTaskraft(r.Header, body, strings.TrimSpace(string(key))) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, "Hello, %s", body)
	}))
	defer app.Close()
	handler, err := post.Handler(post.Config{URL: app.URL, SignKeyFile: keyFile})
	if err != nil {
		fmt.Println(err)
		return
	}
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()
	m.Work(worker.Config{Default: handler})
	task, err := m.Client().SubmitAsync(context.Background(), client.Task{Payload: []byte("Ada")}).Result()
	fmt.Printf("%s: %s %v\n", task.GetState(), task.GetResult(), err)
	// Output: SUCCEEDED: Hello, Ada <nil>
}
