package dashboard

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Every column of a download is a field of the API.
func TestColumnsAreFieldsOfTheAPI(t *testing.T) {
	rows := map[string]proto.Message{
		"tasks": new(taskraftv1.Task), "dead": new(taskraftv1.DeadGroup), "queues": new(taskraftv1.Queue), "workers": new(taskraftv1.Worker),
		"batches": new(taskraftv1.Batch), "schedules": new(taskraftv1.Schedule), "tokens": new(taskraftv1.Token), "events": new(taskraftv1.Event),
	}
	if len(rows) != len(downloadSpecs) {
		t.Errorf("%d lists can be saved, and %d are tested", len(downloadSpecs), len(rows))
	}
	for name, list := range downloadSpecs {
		for _, path := range list.columns {
			in := rows[name].ProtoReflect().Descriptor()
			for field := range strings.SplitSeq(path, ".") {
				var f protoreflect.FieldDescriptor
				if in != nil {
					f = in.Fields().ByName(protoreflect.Name(field))
				}
				if f == nil {
					t.Fatalf("%s: the API has no field %s", name, path)
				}
				in = f.Message()
			}
		}
	}
}

func TestCSVCellsEscapeFormulas(t *testing.T) {
	for in, want := range map[string]string{
		`"=HYPERLINK(\"x\")"`: `'=HYPERLINK("x")`, `"+1"`: `'+1`, `"-1"`: `'-1`, `"@SUM(A1)"`: `'@SUM(A1)`, `"\t=1"`: "'\t=1", `"＝1"`: "'＝1",
		`"x;=1+1;y"`: "x;'=1+1;y", `"x\n=1\n\n y"`: "x\n'=1\n\n y",
		`-5`: "-5", `"1042"`: "1042", `true`: "true", `null`: "", `"Köln"`: "Köln",
		`["watch", "operate:mail"]`:            "watch operate:mail",
		`{"zone": "eu", "role": "web"}`:        "role=web zone=eu",
		`[{"queue": "mail", "weight": 4}]`:     "queue=mail weight=4",
		`{"=cmd|' /C calc'!A0": "", "b": "2"}`: "'=cmd|' /C calc'!A0= b=2",
	} {
		var out strings.Builder
		f := newRowWriter(&out, downloadSpec{columns: []string{"x"}}, "csv")
		if err := f.add(json.RawMessage(`{"x": ` + in + `}`)); err != nil {
			t.Fatal(err)
		}
		if err := f.finish(false); err != nil {
			t.Fatal(err)
		}
		if got := unquoteCell(strings.TrimPrefix(out.String(), "\ufeffx\n")); got != want {
			t.Errorf("%s: got %q, want %q", in, got, want)
		}
	}
}

// unquoteCell returns the content of the only cell in a CSV line.
func unquoteCell(line string) string {
	line = strings.TrimSuffix(line, "\n")
	if strings.HasPrefix(line, `"`) {
		return strings.ReplaceAll(line[1:len(line)-1], `""`, `"`)
	}
	return line
}

func TestTruncatedDownloadHasNotice(t *testing.T) {
	for _, kind := range []string{"csv", "json"} {
		for _, more := range []bool{false, true} {
			var out strings.Builder
			f := newRowWriter(&out, downloadSpecs["queues"], kind)
			for range 2 {
				if err := f.add(json.RawMessage(`{"name": "mail"}`)); err != nil {
					t.Fatal(err)
				}
			}
			if err := f.finish(more); err != nil {
				t.Fatal(err)
			}
			lines := strings.Split(strings.TrimSpace(out.String()), "\n")
			if says := strings.Contains(lines[len(lines)-1], "truncated"); says != more {
				t.Errorf("%s, more %v: the last line is %s", kind, more, lines[len(lines)-1])
			}
			if kind == "json" {
				var got struct{ Queues []struct{ Name string } }
				if err := json.Unmarshal([]byte(out.String()), &got); err != nil || len(got.Queues) != 2 {
					t.Errorf("more %v: %v in %s", more, err, out.String())
				}
			}
		}
	}
}
