package benchcmd

import (
	"reflect"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
)

func TestOnlyExplicitFlagsChangeQueueSettings(t *testing.T) {
	for _, c := range []struct {
		flag, value string
		want        client.QueueSettings
	}{
		{"retain-count", "0", client.QueueSettings{RetainCount: new(uint64(0))}},
		{"archive", "none", client.QueueSettings{Archive: client.ArchiveNone}},
		{"idempotency-window", "30m", client.QueueSettings{IdempotencyWindow: 30 * time.Minute}},
		{"batch-size", "50", client.QueueSettings{}},
	} {
		f := new(benchFlags)
		found := false
		for _, row := range f.rows() {
			if row.Flag != c.flag {
				continue
			}
			found = true
			if err := row.Value.Set([]string{c.value}); err != nil {
				t.Fatal(err)
			}
		}
		if !found {
			t.Fatalf("there is no flag --%s", c.flag)
		}
		got, given := f.queueSettings()
		if !reflect.DeepEqual(got, c.want) || given != (c.flag != "batch-size") {
			t.Errorf("--%s %s: %+v, given: %t", c.flag, c.value, got, given)
		}
	}
}
