package submitcmd

import (
	"fmt"
	"strings"
	"testing"
)

// BenchmarkCheckTaskFile reads and validates a file of 1,000 small tasks.
func BenchmarkCheckTaskFile(b *testing.B) {
	for _, f := range []struct{ name, head, line string }{
		{"json", "", `{"queue": "mail", "kind": "send", "json": {"to": "ann@example.com", "n": %d}, "labels": {"tenant": "7"}}`},
		{"cmd", "", `{"cmd": "echo hello %d"}`},
		{"csv", "queue,kind,text,labels.tenant\n", "mail,send,hello %d,7"},
	} {
		b.Run(f.name, func(b *testing.B) {
			var text strings.Builder
			text.WriteString(f.head)
			for i := range 1000 {
				fmt.Fprintf(&text, f.line+"\n", i)
			}
			files := taskFiles{inputs: []*inputFile{{Name: "tasks", buffered: []byte(text.String())}}, maxCacheBytes: maxCheckedBytes}
			b.ReportAllocs()
			for b.Loop() {
				if err := files.check(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
