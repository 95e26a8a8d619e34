package web_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

const chunkBytes = fsm.BlobChunk

// multiChunkValue spans several blob chunks, no two of which are equal.
var multiChunkValue = strings.Repeat("a", chunkBytes) + strings.Repeat("bc", chunkBytes)[1:] + "d and the rest"

func partPath(id string, offset int) string {
	path := fmt.Sprintf("/v1/blobs?parts=true&size=%d&sha256=%.64s", len(multiChunkValue), blobref.Of([]byte(multiChunkValue)))
	if id == "" {
		return path
	}
	return fmt.Sprintf("%s&id=%s&offset=%d", path, id, offset)
}

func TestUploadInParts(t *testing.T) {
	t.Parallel()
	masters := startMasters(t, 3)
	m := masters[0]
	startUpload := func() string {
		return m.wantStatus(200, "POST", partPath("", 0), multiChunkValue[:chunkBytes]).stringAt("id")
	}

	m.wantProblem(m.call("POST", partPath(startUpload(), chunkBytes), "short"), 400, "INVALID_FIELD", "multiple")
	m.wantProblem(m.call("POST", partPath(startUpload(), 2*chunkBytes), multiChunkValue[2*chunkBytes:]), 400, "INVALID_FIELD", "have arrived")
	m.wantProblem(m.call("POST", partPath(startUpload(), chunkBytes), strings.ToUpper(multiChunkValue[chunkBytes:])), 400, "INVALID_FIELD", "digest")

	id := startUpload()
	for i, end := range []int{2 * chunkBytes, 2 * chunkBytes, 3 * chunkBytes} { // the second part is a duplicate, and the third overlaps it
		if a := masters[i].wantStatus(200, "POST", partPath(id, chunkBytes), multiChunkValue[chunkBytes:end]); a.body["offset"] != float64(end) || a.stringAt("blob") != "" {
			t.Fatalf("after %d bytes: %s", end, a.raw)
		}
	}
	ref := m.wantStatus(200, "POST", partPath(id, 3*chunkBytes), multiChunkValue[3*chunkBytes:]).stringAt("blob")
	task := m.wantStatus(201, "POST", "/v1/tasks", `{"payload_blob": "`+ref+`"}`).stringAt("id")
	if _, got := m.get("/v1/tasks/" + task + "/blobs/payload"); got != multiChunkValue {
		t.Errorf("got %d other bytes", len(got))
	}
	m.wantProblem(m.call("POST", partPath(id, 3*chunkBytes), multiChunkValue[3*chunkBytes:]), 409, "NO_BLOB", "begin it again")
}

func TestOnlyItsTokenContinuesAnUpload(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 1)
	_, started := k.request(k.anonClient, k.masters[0], k.createToken("a", "submit"), "POST", partPath("", 0), multiChunkValue[:chunkBytes])
	path := partPath(findGroups(`"id":"(\d+)"`, started)[0], chunkBytes)
	if _, got := k.request(k.anonClient, k.masters[0], k.createToken("b", "submit"), "POST", path, multiChunkValue[chunkBytes:]); !strings.Contains(got, "NO_BLOB") {
		t.Errorf("another token got %s", got)
	}
}

func TestWebSocketBatchNeedsEndMessage(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 3)[1]
	for _, complete := range []bool{false, true} {
		s := m.openSocket("/v1/batches")
		s.send(`{"batch": {"name": "rows"}}`)
		s.send(`{"tasks": [{"queue": "q"}, {"queue": "q"}]}`)
		if !complete {
			_ = s.conn.Close(websocket.StatusNormalClosure, "")
			continue
		}
		s.send(`{}`)
		if a := s.readUntil("first_task"); !strings.Contains(string(a.raw), `"first_task":"1"`) {
			t.Errorf("got %s", a.raw)
		}
	}
}

func TestStreamsAskProxiesNotToBuffer(t *testing.T) {
	t.Parallel()
	for _, m := range startMasters(t, 3) {
		id := m.wantStatus(201, "POST", "/v1/tasks", `{}`).stringAt("id")
		if resp, _ := m.get("/v1/tasks/" + id + ":follow?once=true"); resp.Header.Get("X-Accel-Buffering") != "no" {
			t.Errorf("got the headers %v", resp.Header)
		}
	}
}
