package dashboard

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// leaderOutputTimeout is how long a page waits for the leader's output before it falls back to this
// master's copy.
const leaderOutputTimeout = 3 * time.Second

// outputReader reads one task's output with the viewer's permissions.
type outputReader struct {
	h         *Handler
	r         *http.Request
	id        uint64
	tryLeader bool // the leader may have output that has not reached this master
}

func (h *Handler) newOutputReader(r *http.Request, t *taskraftv1.Task) *outputReader {
	return &outputReader{h: h, r: r, id: t.GetId(), tryLeader: h.leaderMayHaveOutput(t)}
}

// readPage reads up to size bytes of output from an offset. fence is the fencing token of the
// attempt to read, or 0 for all attempts.
func (o *outputReader) readPage(fence, offset uint64, size int32, token string) (*taskraftv1.ReadOutputResponse, error) {
	if o.tryLeader {
		ctx, cancel := context.WithTimeout(o.r.Context(), leaderOutputTimeout)
		defer cancel()
		path := fmt.Sprintf("/v1/tasks/%d/output?fence=%d&offset=%d&page_size=%d", o.id, fence, offset, size)
		if token != "" {
			path += "&page_token=" + url.QueryEscape(token)
		}
		resp := new(taskraftv1.ReadOutputResponse)
		status, body := o.h.callAPIBody(o.r.WithContext(ctx), http.MethodGet, path, nil)
		if status == http.StatusOK && (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, resp) == nil {
			return resp, nil
		}
		o.tryLeader = false
	}
	return o.h.tasks.ReadOutput(o.r.Context(), &taskraftv1.ReadOutputRequest{
		Id: o.id, Fence: fence, Offset: offset, PageSize: size, PageToken: token, Consistency: stale,
	})
}

// chunks iterates over an attempt's output from an offset, in pages of size bytes.
func (o *outputReader) chunks(fence, offset uint64, size int32) iter.Seq2[*taskraftv1.OutputChunk, error] {
	return func(yield func(*taskraftv1.OutputChunk, error) bool) {
		for token := ""; ; {
			resp, err := o.readPage(fence, offset, size, token)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, c := range resp.GetOutput() {
				if !yield(c, nil) {
					return
				}
			}
			token = resp.GetNextPageToken()
			if token == "" {
				return
			}
		}
	}
}

func isStderr(c *taskraftv1.OutputChunk) bool { return c.GetStream() == taskraftv1.OutputStream_STDERR }

func chunkEnd(c *taskraftv1.OutputChunk) uint64 { return c.GetOffset() + uint64(len(c.GetData())) }
