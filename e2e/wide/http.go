package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
)

// httpTask is a task as a caller of the HTTP API or a file for the CLI describes it.
type httpTask struct {
	Queue   string `json:"queue"`
	Kind    string `json:"kind"`
	Payload any    `json:"payload"`
}

// httpRecord has the fields of the API's responses that the checks need.
type httpRecord struct {
	ID    uint64 `json:"id,string"`
	Blob  string
	Spec  struct{ Payload []byte }
	Tasks []struct {
		ID uint64 `json:"id,string"`
	}
	NextPageToken string `json:"next_page_token"`
}

func (t *trial) httpTask(o order) httpTask { return httpTask{t.queue, shipOrder.Kind(), o} }

// request sends a GET, or a POST if it has a body, and returns the body of the response.
func (t *trial) request(path string, body []byte) []byte {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.ctx, method, "http://"+t.HTTP+path, bytes.NewReader(body))
	if err != nil {
		t.fail(err)
		return nil
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.fail(err)
		return nil
	}
	defer resp.Body.Close()
	data := t.must(io.ReadAll(resp.Body))
	if resp.StatusCode >= http.StatusMultipleChoices {
		t.fail(fmt.Errorf("%s %s: %s: %.300s", method, path, resp.Status, data))
	}
	return data
}

func (t *trial) requestRecord(path string, body []byte) (record httpRecord) {
	t.check(json.Unmarshal(t.request(path, body), &record))
	return record
}

// listIDs follows the page tokens, and returns the ids of all tasks that match a filter.
func (t *trial) listIDs(filter string) (ids []uint64) {
	query := url.Values{"filter": {filter}, "page_size": {fmt.Sprint(tasksPerCall)}}
	for {
		page := t.requestRecord("/v1/tasks?"+query.Encode(), nil)
		for _, task := range page.Tasks {
			ids = append(ids, task.ID)
		}
		if page.NextPageToken == "" {
			return ids
		}
		query.Set("page_token", page.NextPageToken)
	}
}

var (
	httpSubmitOne = submitting(func(t *trial) {
		for _, o := range t.orders {
			t.request("/v1/tasks", toJSON(t.httpTask(o)))
		}
	})
	httpSubmitMany = submitting(func(t *trial) {
		for group := range slices.Chunk(t.orders, tasksPerCall) {
			t.request("/v1/tasks:batch", toJSON(map[string]any{"tasks": mapSlice(group, t.httpTask)}))
		}
	})
	httpGet = getting(func(t *trial, id uint64) []byte {
		return t.requestRecord(fmt.Sprintf("/v1/tasks/%d", id), nil).Spec.Payload
	})
	httpList = listing(func(t *trial) int { return len(t.listIDs(t.filter())) })
)

func httpSubmitLarge(t *trial) {
	payload := t.largePayload()
	var id uint64
	t.timed(func() {
		blob := t.requestRecord("/v1/blobs?queue="+t.queue, payload).Blob
		id = t.requestRecord("/v1/tasks", toJSON(map[string]string{"queue": t.queue, "payload_blob": blob})).ID
	})
	t.expectPayload(id, payload)
}
