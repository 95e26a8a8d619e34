package submitcmd

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/client"
)

func TestCachedTasksEqualReparsedTasks(t *testing.T) {
	texts := []string{
		strings.Repeat(`{"cmd": "echo 1", "priority": 0, "delay": "0s", "on_dead": [{"kind": "alert"}], "backoff": {"base": "1s"}}`+"\n\n"+
			`{"kind": "k", "text": "test", "labels": {"a": ""}, "run_at": "2001-01-01T00:00:00Z"}`, checkedGroupSize+1),
		"queue,text\nmail,hi\n",
	}
	var want []fileTask
	for _, tt := range []struct {
		keep int
		kept []bool
	}{{0, []bool{false, false}}, {100, []bool{false, false}}, {maxCheckedBytes, []bool{true, true}}} {
		files := taskFiles{maxCacheBytes: tt.keep, base: client.Task{Queue: "base", Priority: new(int32(3)), Delay: time.Hour}}
		for _, text := range texts {
			files.inputs = append(files.inputs, &inputFile{Name: text[:3], buffered: []byte(text)})
		}
		if err := files.check(); err != nil {
			t.Fatal(err)
		}
		if kept := []bool{files.inputs[0].checked.isComplete, files.inputs[1].checked.isComplete}; !slices.Equal(kept, tt.kept) {
			t.Errorf("with %d bytes, the files are kept: %v, want %v", tt.keep, kept, tt.kept)
		}
		var got []fileTask
		for task, err := range files.tasks() {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, task)
		}
		if want == nil {
			want = got
		}
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(fileTask{}, Location{}), protocmp.Transform()); diff != "" || len(got) != 2*checkedGroupSize+3 {
			t.Errorf("with %d bytes, %d tasks (-parsed again +got):\n%s", tt.keep, len(got), diff)
		}
	}
}
