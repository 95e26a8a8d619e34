package leader

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/notify"
)

func outputChunk(fence, offset uint64, text string) Output {
	return Output{Task: 1, Fence: fence, Offset: offset, Data: []byte(text)}
}

// readAfter formats the output after position p. A gap of n bytes appears as [n], and the fence of
// a complete attempt follows a bar.
func readAfter(v *liveStore, p outputPosition) string {
	out, over, _ := v.read(1, p)
	var b strings.Builder
	for i := range out {
		o := &out[i]
		if from := map[bool]uint64{true: p.offset}[o.Fence == p.fence]; o.Offset > from {
			fmt.Fprintf(&b, "[%d]", o.Offset-from)
		}
		b.Write(o.Data)
		p = positionAfter(*o)
	}
	if over != 0 {
		fmt.Fprintf(&b, "|%d", over)
	}
	return b.String()
}

// If output is sent twice, late or with gaps, a reader still gets each byte once.
func TestLiveOutput(t *testing.T) {
	for name, tt := range map[string]struct {
		chunks []Output
		from   outputPosition
		want   string
	}{
		"in order":          {[]Output{outputChunk(7, 0, "ab"), outputChunk(7, 2, "cd")}, outputPosition{}, "abcd"},
		"from the middle":   {[]Output{outputChunk(7, 0, "ab"), outputChunk(7, 2, "cd")}, outputPosition{7, 1}, "bcd"},
		"from the end":      {[]Output{outputChunk(7, 0, "ab")}, outputPosition{7, 2}, ""},
		"said again":        {[]Output{outputChunk(7, 0, "ab"), outputChunk(7, 0, "ab"), outputChunk(7, 1, "bcd")}, outputPosition{}, "abcd"},
		"with a gap":        {[]Output{outputChunk(7, 0, "ab"), outputChunk(7, 9, "c")}, outputPosition{}, "ab[7]c"},
		"the next attempt":  {[]Output{outputChunk(7, 0, "ab"), outputChunk(9, 0, "c")}, outputPosition{7, 1}, "bc"},
		"an older attempt":  {[]Output{outputChunk(9, 0, "c"), outputChunk(7, 0, "ab")}, outputPosition{}, "c"},
		"its end":           {[]Output{outputChunk(7, 0, "ab"), {Task: 1, Fence: 7, Offset: 2, End: true}}, outputPosition{}, "ab|7"},
		"a lost end":        {[]Output{outputChunk(7, 0, "ab"), {Task: 1, Fence: 7, Offset: 9, End: true}}, outputPosition{}, "ab[7]|7"},
		"no output, an end": {[]Output{{Task: 1, Fence: 7, End: true}}, outputPosition{}, "|7"},
	} {
		v := newLiveStore()
		v.add(nil, tt.chunks)
		if got := readAfter(v, tt.from); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

// The store's memory stays bounded, and its counts stay correct, for any amount of output and any
// number of tasks.
func TestLiveIsBounded(t *testing.T) {
	v := newLiveStore()
	followed := &Follow{id: 1, wake: notify.NewWakeup()}
	v.touch(1).follows = []*Follow{followed}
	rng := rand.New(rand.NewPCG(1, 2))
	offsets := make(map[uint64]uint64)
	for range 40_000 {
		id := 1 + rng.Uint64N(30_000)
		data := make([]byte, rng.IntN(8<<10))
		v.add([]*Progress{{Task: id, Fence: 5}}, []Output{{Task: id, Fence: 5, Offset: offsets[id], Data: data}})
		offsets[id] += uint64(len(data))
	}
	sum := 0
	for id, task := range v.tasks {
		bytes := 0
		for _, o := range task.chunks {
			bytes += len(o.Data) + chunkOverheadBytes
		}
		if bytes != task.bytes || bytes > MaxLiveOutputBytes+8<<10 {
			t.Fatalf("task %d: %d bytes counted, %d kept", id, task.bytes, bytes)
		}
		sum += bytes
	}
	if sum != v.bytes || v.bytes > maxLiveBytes || len(v.tasks) > maxLiveTasks || v.lru.Len() != len(v.tasks) {
		t.Errorf("%d bytes of %d tasks counted, %d kept", v.bytes, len(v.tasks), sum)
	}
	if v.tasks[1] == nil {
		t.Error("the task that is followed was forgotten")
	}
	t.Logf("%d bytes of %d tasks", v.bytes, len(v.tasks))
}
