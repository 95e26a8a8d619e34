package taskinput

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// BenchmarkUnmarshal decodes 1,000 tasks, in protobuf's mapping and in hand-written forms.
func BenchmarkUnmarshal(b *testing.B) {
	for name, task := range map[string]string{
		"clean":   `{"queue": "mail", "kind": "send", "payload": "eyJ0byI6ICJhbm4ifQ==", "timeout": "300s", "labels": {"tenant": "7"}}`,
		"written": `{"queue": "mail", "kind": "send", "payload": {"to": "ann"}, "timeout": "5m", "labels": {"tenant": 7}}`,
	} {
		b.Run(name, func(b *testing.B) {
			data := []byte(`{"tasks": [` + strings.Repeat(task+",", 999) + task + `]}`)
			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Unmarshal(data, new(taskraftv1.SubmitTasksRequest)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
