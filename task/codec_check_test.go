package task_test

import (
	"maps"
	"math/big"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
)

func inputError[In any](in In) error {
	_, err := task.Define[In, int]("k").Task(in)
	return err
}

func TestInputThatWouldChangeIsRejected(t *testing.T) {
	type line struct {
		Name  string
		cents int
		cache int `json:"-"`
	}
	type order struct {
		line
		Lines []*line
		Extra map[string]any
	}
	message := &taskraftv1.TaskSpec{Queue: "q"}
	proto.Size(message) // fills its unexported fields
	for _, c := range []struct {
		err  error
		want string
	}{
		{inputError(order{Lines: []*line{nil, {cents: 5}}}), "input.Lines[1].cents: an unexported field"},
		{inputError(order{Name: "\xff"}), "input.line.Name: the string is not UTF-8"},
		{inputError(order{Extra: map[string]any{"id": int64(1<<53 + 1)}}), `input.Extra["id"]: an integer this large`},
		{inputError(order{Extra: map[string]any{"tags": map[int]string{1: "a"}}}), `input.Extra["tags"]: the integer keys`},
		{inputError[any]([]any{[]byte("a")}), "input[0]: bytes in an interface"},
		{inputError(order{Name: "é", cache: 1, Extra: map[string]any{"n": 7, "at": time.Now(), "none": nil}}), ""},
		{inputError(map[int64][]byte{1 << 60: {0xff}}), ""},
		{inputError(&struct{ N big.Int }{*big.NewInt(1)}), ""},
		{inputError(message), ""},
	} {
		if (c.err == nil) != (c.want == "") || (c.err != nil && !strings.Contains(c.err.Error(), c.want)) {
			t.Errorf("got %v, want %q", c.err, c.want)
		}
	}
}

func TestOptionsAddToTheMapsOfTheDefinition(t *testing.T) {
	shared := map[string]string{"gpu": "yes", "zone": "a"}
	d := task.Define[int, int]("k", func(t *client.Task) { t.Require = shared })
	for _, c := range []struct {
		option task.Option
		want   map[string]string
	}{
		{func(t *client.Task) { t.Require = map[string]string{"zone": "b"} }, map[string]string{"gpu": "yes", "zone": "b"}},
		{func(t *client.Task) { delete(t.Require, "gpu") }, map[string]string{"zone": "a"}},
		{func(t *client.Task) { t.Require = nil }, nil},
		{func(*client.Task) {}, map[string]string{"gpu": "yes", "zone": "a"}},
	} {
		if got, err := d.Task(1, c.option); err != nil || !maps.Equal(got.Require, c.want) {
			t.Errorf("got %v, %v; want %v", got.Require, err, c.want)
		}
	}
	if _, err := d.Task(1, func(t *client.Task) { t.Payload = []byte("2") }); err == nil {
		t.Error("an option's payload was dropped without an error")
	}
}
