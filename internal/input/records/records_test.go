package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
)

var testOptions = Options{
	List: "tasks", Keys: strings.Fields("kind text payload labels a b c d"), Objects: []string{"payload", "argv"}, Exact: []string{"payload", "text"},
	Texts: []string{"text", "labels"}, Values: []string{"payload"},
}

// readAll returns the records of a text as compact JSON.
func readAll(text string, o Options) (got []string, err error) {
	for r, err := range Read(strings.NewReader(text), o) {
		if err != nil {
			return got, err
		}
		var line bytes.Buffer
		if err := json.Compact(&line, r.Data); err != nil {
			return got, err
		}
		got = append(got, line.String())
	}
	return got, nil
}

// recordLines returns the line on which each record of a text starts.
func recordLines(text string, o Options) (at []int) {
	for r, err := range Read(strings.NewReader(text), o) {
		if err == nil {
			at = append(at, r.Line)
		}
	}
	return at
}

func encodeUTF16(text string, little bool) string {
	var b strings.Builder
	for _, u := range utf16.Encode([]rune(text)) {
		if little {
			b.WriteString(string([]byte{byte(u), byte(u >> 8)}))
		} else {
			b.WriteString(string([]byte{byte(u >> 8), byte(u)}))
		}
	}
	return b.String()
}

// formatCases holds the same two tasks in many formats. They start on the lines in at, or by
// default on lines 1 and 2.
var formatCases = []struct {
	name, text string
	file       string
	at         []int
}{
	{name: "lines", text: `{"kind":"a","payload":{"to":"Köln"}}` + "\n" + `{"kind":"b"}` + "\n"},
	{name: "without a last line end", text: `{"kind":"a","payload":{"to":"Köln"}}` + "\n" + `{"kind":"b"}`},
	{name: "indented", text: "{\n  \"kind\": \"a\",\n  \"payload\": {\"to\": \"Köln\"}\n}\n\n{\n  \"kind\": \"b\"\n}\n", at: []int{1, 6}},
	{name: "array", text: `[{"kind":"a","payload":{"to":"Köln"}},` + "\n" + `{"kind":"b"}]` + "\n"},
	{name: "array of lines", text: "[\n{\"kind\":\"a\",\"payload\":{\"to\":\"Köln\"}},\n\n{\"kind\":\"b\"}\n]\n", at: []int{2, 4}},
	{name: "under a key", text: "{\"tasks\": [\n{\"kind\":\"a\",\"payload\":{\"to\":\"Köln\"}},\n{\"kind\":\"b\"}\n]}\n", at: []int{2, 3}},
	{name: "yaml documents", text: "kind: a\npayload:\n  to: Köln\n---\nkind: b\n", at: []int{1, 5}},
	{name: "yaml with separators all around", text: "---\nkind: a\npayload: {to: Köln}\n---\nkind: b\n---\n", at: []int{2, 5}},
	{name: "yaml with comments", text: "# the first\n\nkind: a # so\npayload:\n  to: Köln\n...\n---\n# the second\nkind: b\n--- # the end\n", at: []int{3, 9}},
	{name: "yaml list", text: "- kind: a\n  payload:\n    to: Köln\n- kind: b\n", at: []int{1, 4}},
	{name: "yaml under a key", text: "tasks:\n  - kind: a\n    payload: {to: Köln}\n  - kind: b\n", at: []int{2, 4}},
	{name: "yaml with an anchor", text: "- kind: a\n  payload: &p {to: Köln}\n- kind: b\n  <<: {}\n", at: []int{1, 3}},
	{name: "flow yaml in a yaml file", file: "x.yml", text: "[{kind: a, payload: {\"to\": Köln}},\n {\"kind\": b}]\n"},
	{name: "flow yaml without a file name", text: "{kind: a, payload: {to: Köln}}\n---\n{kind: b}\n", at: []int{1, 3}},
	{name: "a list in flow yaml without a file name", text: "[\n  {kind: a, payload: {to: Köln}},\n  {kind: b}\n]\n", at: []int{2, 3}},
	{name: "flow yaml below a comment", text: "# two tasks\n{kind: a, payload: {to: Köln}}\n---\n{kind: b}\n", at: []int{2, 4}},
	{name: "json lines in a yaml file", file: "x.yaml", text: `{"kind":"a","payload":{"to":"Köln"}}` + "\n" + `{"kind":"b"}` + "\n"},
	{name: "commas", text: "kind,payload.to\na,Köln\nb,\n", at: []int{2, 3}},
	{name: "semicolons", text: "kind;payload.to\na;Köln\nb;\n", at: []int{2, 3}},
	{name: "tabs", text: "kind\tpayload.to\na\tKöln\nb\t\n", at: []int{2, 3}},
	{name: "quotes", text: "\"kind\",\"payload.to\"\n\"a\",\"Köln\"\n\"b\",\"\"\n", at: []int{2, 3}},
	{name: "an object in a cell", text: "kind,payload\na,\"{\"\"to\"\": \"\"Köln\"\"}\"\nb,\n", at: []int{2, 3}},
	{name: "announced separator", text: "sep=;\nkind;payload.to\na;Köln\nb;\n", at: []int{3, 4}},
	{name: "title", text: "Tasks of December;\n;\nkind;payload.to\na;Köln\nb;\n", at: []int{4, 5}},
	{name: "empty rows and columns", text: ",kind,,payload.to,\n,,,,\n,a,,Köln,\n\n,b,,,\n,,,,\n", at: []int{3, 5}},
	{name: "spaces after commas", text: "kind, payload.to\na, \"Köln\"\nb, \n", at: []int{2, 3}},
	{name: "joined files", text: "kind,payload.to\na,Köln\nkind,payload.to\nb,\n", at: []int{2, 4}},
	{name: "joined files with spaces", text: "kind, payload.to\na, Köln\nkind, payload.to \nb,\n", at: []int{2, 4}},
	{name: "comments above the header", text: "# all tasks\n# of December\nTasks\nkind,payload.to\na,Köln\nb,\n", at: []int{5, 6}},
	{name: "blanks around cells", text: "kind ,payload.to\na ,Köln\n\" b\u00a0\",\n", at: []int{2, 3}},
	{name: "capitals in the header", text: "Kind;payload.to;Max Attempts\na;Köln;\nb;;\n", at: []int{2, 3}},
	{name: "title of one cell in a file of a table", file: "x.csv", text: "Tasks: all\nkind,payload.to\na,Köln\nb,\n", at: []int{3, 4}},
}

// Each format yields the same tasks, with any encoding and line endings.
func TestAllFormatsYieldSameRecords(t *testing.T) {
	saved := map[string]func(string) string{
		"clean":                       func(s string) string { return s },
		"byte order mark":             func(s string) string { return "\ufeff" + s },
		"line ends of Windows":        func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"line ends of old Macs":       func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16, little end first":    func(s string) string { return encodeUTF16("\ufeff"+s, true) },
		"UTF-16, big end first":       func(s string) string { return encodeUTF16("\ufeff"+s, false) },
		"mark and line ends, at once": func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"more empty lines at its end": func(s string) string { return strings.TrimRight(s, "\n") + "\n\n\n" },
	}
	want := []string{`{"kind":"a","payload":{"to":"Köln"}}`, `{"kind":"b"}`}
	for _, tt := range formatCases {
		for name, save := range saved {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				o := testOptions
				o.Name = tt.file
				text := save(tt.text)
				got, err := readAll(text, o)
				if diff := cmp.Diff(want, got); diff != "" || err != nil {
					t.Errorf("error %v, records (-want +got):\n%s", err, diff)
				}
				at := tt.at
				if at == nil {
					at = []int{1, 2}
				}
				if diff := cmp.Diff(at, recordLines(text, o)); diff != "" {
					t.Errorf("lines (-want +got):\n%s", diff)
				}
			})
		}
	}
}

func TestValuesArePreserved(t *testing.T) {
	tests := []struct{ name, text, want string }{
		{"dates", "d: 2026-12-24\nt: 2026-12-24T10:00:00Z\nc: 12:30:45", `{"c":"12:30:45","d":"2026-12-24","t":"2026-12-24T10:00:00Z"}`},
		{"leading zeros", "z: 01234\nn: 0\no: 0o17\nx: 0x1F", `{"n":0,"o":"0o17","x":"0x1F","z":"01234"}`},
		{"long numbers", "n: 12345678901234567890123\nf: 1.10\ne: 6.02E+23", `{"e":6.02E+23,"f":1.10,"n":12345678901234567890123}`},
		{"signs", "a: -5\nb: +4930123456\nc: .5\nd: -0", `{"a":-5,"b":"+4930123456","c":0.5,"d":-0}`},
		{
			"numbers of YAML", "a: [+5, 5., -.5, +.5e3, 5.E-2, +1.50, !!int +4930123456]\nb: [+, ., -., e5, +05, 05., 1.2.3]",
			`{"a":[5,5,-0.5,0.5e3,5E-2,1.50,4930123456],"b":["+",".","-.","e5","+05","05.","1.2.3"]}`,
		},
		{
			"texts", "labels: &l {a: True, b: +5, c: .5, d: 1.10, e: ~, payload: TRUE}\ntext: [5., FALSE]\npayload: {labels: *l}",
			`{"labels":{"a":"True","b":"+5","c":".5","d":"1.10","e":null,"payload":"TRUE"},` +
				`"payload":{"labels":{"a":true,"b":5,"c":0.5,"d":1.10,"e":null,"payload":true}},"text":["5.","FALSE"]}`,
		},
		{"merged texts", "a: &a {labels: {x: True}}\nb: {<<: *a, c: True}", `{"a":{"labels":{"x":"True"}},"b":{"c":true,"labels":{"x":"True"}}}`},
		{"words", "a: no\nb: yes\nc: on\nd: true\ne: ~\nf: null\ng: y", `{"a":"no","b":"yes","c":"on","d":true,"e":null,"f":null,"g":"y"}`},
		{"quoted", "a: '5'\nb: \"true\"\nc: |\n  7\nd: !!str 8\ne: !!int '9'", `{"a":"5","b":"true","c":"7\n","d":"8","e":9}`},
		{"keys", "1.10: a\n2026-12-24: b\ntrue: c\n012: d", `{"012":"d","1.10":"a","2026-12-24":"b","true":"c"}`},
		{"merges", "a: &a {x: 1, y: 2}\nb: {<<: *a, y: 3}\nc: {<<: [{x: 4}, *a]}", `{"a":{"x":1,"y":2},"b":{"x":1,"y":3},"c":{"x":4,"y":2}}`},
		{"JSON", `{"n": 12345678901234567890123, "f": 1.10, "e": 1E400}`, `{"n":12345678901234567890123,"f":1.10,"e":1E400}`},
		{"cells", "a,b,c,d\n01234,\"1,10\",2026-12-24,true\n", `{"a":"01234","b":"1,10","c":"2026-12-24","d":"true"}`},
		{"blanks in cells", "kind,label.a,text\n a , 7 ,\" x \"\n", `{"kind":"a","labels":{"a":"7"},"text":" x "}`},
		{"labels", "kind,label.tenant,labels.day\na,7,2026-12-24\n", `{"kind":"a","labels":{"day":"2026-12-24","tenant":"7"}}`},
		{"lines in a cell", "kind,text\na,\"one\r\ntwo\"\n", `{"kind":"a","text":"one\ntwo"}`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := readAll(tt.text, testOptions)
			if diff := cmp.Diff([]string{tt.want}, got); diff != "" || err != nil {
				t.Errorf("error %v, records (-want +got):\n%s", err, diff)
			}
		})
	}
}

// The error gives the line and the expected form.
func TestAmbiguousInputIsRejected(t *testing.T) {
	tests := []struct {
		name, text string
		file       string
		line       int
		want       string
	}{
		{"Latin-1", "{\"kind\":\"a\"}\n{\"kind\":\"K\xf6ln\"}\n", "", 2, "not UTF-8"},
		{"Latin-1 at the start of a line", "kind,text\na,b\n\xd6l,b\n", "", 3, "iconv"},
		{"Latin-1 in YAML", "kind: a\n---\nkind: K\xf6ln\n", "", 3, "not UTF-8"},
		{"duplicate key", "{\"kind\":\"a\",\n\"kind\":\"b\"}", "", 2, "kind: duplicate key"},
		{"duplicate key, escaped, deep", `{"a":[{"k":1,"\u006b":2}]}`, "", 1, "k: duplicate key"},
		{"duplicate key in YAML", "a:\n  k: 1\n  j: 2\n  k: 3", "", 4, "k: duplicate key"},
		{"duplicate column", "kind,kind\na,b\n", "", 1, "two columns"},
		{"JSON that breaks off", "{\"kind\":\"a\"}\n{\"kind\":", "", 2, "ends inside"},
		{"JSON with a comma too many", "{\"kind\":\"a\"}\n{\"kind\":\"b\",}\n", "", 2, "JSON: invalid character '}'"},
		{"array that breaks off", "[{\"kind\":\"a\"},\n", "", 1, "ends inside"},
		{"text behind the array", "[]\nx", "", 2, "text after the end"},
		{"bracket behind the array", "[]]", "", 1, "text after the end"},
		{"key beside the tasks", `{"tasks":[],"queue":"q"}`, "", 1, "queue: unexpected key next to"},
		{"JSON without a closing brace", "{}\n{\"kind\":\"b\"\n\n{}\n{}\n", "", 4, "in the record that begins on line 2"},
		{"words of Python", "{'kind': 'a', 'text': None}", "", 1, "JSON: "},
		{"flow YAML in a JSON file", "{kind: a}", "x.json", 1, "JSON: "},
		{"broken YAML", "kind: a\n---\nkind: [a\n", "", 3, "YAML: "},
		{"no such number", "n: .nan", "", 1, "JSON has no such number"},
		{"list as a key", "? [a]\n: b", "", 1, "as a key"},
		{"aliases without end", "a: &a [*a]", "", 1, ""},
		{"aliases that grow", "a: &a [x,x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a,*a]\nc: &c [*b,*b,*b,*b,*b,*b,*b,*b,*b,*b]\n" +
			"d: &d [*c,*c,*c,*c,*c,*c,*c,*c,*c,*c]\ne: &e [*d,*d,*d,*d,*d,*d,*d,*d,*d,*d]\nf: &f [*e,*e,*e,*e,*e,*e,*e,*e,*e,*e]\ng: [*f,*f,*f,*f]", "", 1, "aliases"},
		{"workbook", "PK\x03\x04\x14\x00", "", 0, "workbook"},
		{"prose", "hello world\n", "", 0, "not JSON, YAML or a table"},
		{"table without a header", "1,2\n3,4\n", "", 0, "no header"},
		{"list without a header", "buy milk\ncall ann\ntext\nwrite bob\n", "x.csv", 2, "above the header, which is line 3"},
		{"rows above the header", "1,2\n\n3,4\n5,6\nkind,text\n", "", 3, "above the header, which is line 5"},
		{"cell without a column", "kind\na,b\n", "x.csv", 2, "quote text that contains separators"},
		{"capitals within an object", "Kind,Payload.To\na,b\n", "", 1, "want payload. followed by the name in its exact case"},
		{"Markdown", "```\nkind,text\na,b\n```\n", "", 0, "remove any text around"},
		{"Markdown behind a table", "kind,text\na,b\n```\n", "", 3, "Markdown"},
		{"comments of JavaScript", "// tasks\n[]", "x.json", 1, "JSON: invalid character '/'"},
		{"tabs in YAML", "kind: a\npayload:\n\tto: b\n", "", 3, "not tabs"},
		{"a tab below a value", "kind: a\n\ttext: b\n", "", 2, "not tabs"},
		{"cron without quotes", "kind: a\ncron: */5 * * * *\n", "", 2, "begins with * or & must be quoted"},
		{"@daily without quotes", "kind: a\ncron: @daily\n", "", 2, "must be quoted"},
		{"curly quotes around a setting", "kind: a\ncron: “*/5 * * * *”\n", "", 2, "curly quotes"},
		{"curly quotes around a colon", "kind: a\ntext: “to: b”\n", "", 2, "curly quotes"},
		{"curly quotes in JSON", "{\"kind\":\"a\"}\n{\"kind\": “b”}\n", "", 2, "curly quotes"},
		{"curly quotes within a string", `{"kind":"“a”",}`, "", 1, "invalid character"},
		{"a path of Windows", `text: "C:\Users"`, "", 1, "backslash"},
		{"TOML", "[[tasks]]\nkind = \"a\"\n", "", 0, "TOML"},
		{"TOML without a section", "# a\nkind = \"a\"\n", "x.yaml", 0, "TOML"},
		{"footer", "kind,text\na,b\n(1 row)\n", "", 3, "footer"},
		{"footer of one column", "kind\na\nb\n\n2 rows selected.\n", "", 5, "footer"},
		{"footer from a spreadsheet", "kind;text\na;b\n(1 rows affected);\n", "", 3, "footer"},
		{"rule", "kind,text\n----,----\na,b\n", "", 2, "horizontal rule"},
		{"comment", "kind,text\na,b\n#later\nc,d\n", "", 3, "comment"},
		{"note", "kind,text\na,b\nExported on Monday\n", "", 3, "1 of the header's 2 cells"},
		{"another separator", "kind,text\na,b\nc;d\n", "", 3, "1 of the header's 2 cells"},
		{"payload and its parts", "payload,payload.to\nx,y\n", "", 2, "payload.to: given together with payload"},
		{"a quote in a cell", "kind,text\na,say \"hi\"\n", "", 2, "double each inner quote"},
		{"UTF-16 without a mark", encodeUTF16(`{"kind":"a"}`, true), "", 1, "UTF-16 without a byte order mark"},
		{"broken UTF-16", encodeUTF16("\ufeff{\"kind\":\"", true) + "\x00\xd8" + encodeUTF16("\"}", true), "", 1, "broken UTF-16"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := testOptions
			o.Name = tt.file
			_, err := readAll(tt.text, o)
			parseErr, ok := errors.AsType[*Error](err)
			if !ok || (parseErr.Line != tt.line && tt.name != "aliases that grow") || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("error %v, want line %d and %q", err, tt.line, tt.want)
			}
		})
	}
	for _, text := range []string{"", " \n", "\ufeff", "# nothing\n", "---\n---\n"} {
		if _, err := readAll(text, testOptions); !errors.Is(err, ErrEmpty) {
			t.Errorf("%q: error %v, want %v", text, err, ErrEmpty)
		}
	}
}

func TestSuspiciousRecordsGetWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"kind,a\n# first, the mail\n": "no comments",
		"payload: {to: “ann”}\n":      "curly quotes",
		"payload: {to: '“ann”'}\n":    "",
		"a,kind,,\n#ff0000,paint\n":   "",
	} {
		for r, err := range Read(strings.NewReader(text), testOptions) {
			if got := strings.Join(r.Doubts, "\n"); err != nil || !strings.Contains(got, want) || (want == "" && got != "") {
				t.Errorf("%q: warnings %q, error %v, want %q", text, got, err, want)
			}
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, tt := range formatCases {
		f.Add(tt.text, tt.file)
		f.Add(encodeUTF16("\ufeff"+tt.text, true), tt.file)
	}
	f.Fuzz(checkWellFormed)
}

// The test corrupts a few bytes of each format, with a fixed seed.
func TestCorruptedInput(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const pieces = "{}[]\"':,;\t\r\n-#&*!|>%@`~=. \\a0\x00\xff"
	for range 50 {
		for _, tt := range formatCases {
			text := []byte(tt.text)
			for range 1 + random.IntN(3) {
				at, piece := random.IntN(len(text)), pieces[random.IntN(len(pieces))]
				if random.IntN(2) == 0 {
					text[at] = piece
				} else {
					text = slices.Insert(text, at, piece)
				}
			}
			checkWellFormed(t, string(text), tt.file)
		}
	}
}

// checkWellFormed checks that each record is valid JSON without duplicate keys, and that line
// numbers do not decrease.
func checkWellFormed(t *testing.T, text, file string) {
	o, last := testOptions, 0
	o.Name = file
	for r, err := range Read(strings.NewReader(text), o) {
		if err != nil {
			return
		}
		if !json.Valid(r.Data) || hasDuplicate(r.Data) || r.Line < last || r.Line > len(text)+1 {
			t.Fatalf("line %d after %d: %s", r.Line, last, r.Data)
		}
		last = r.Line
	}
}

// repeatReader yields text n times, without holding the whole result in memory.
type repeatReader struct {
	text   string
	n      int
	offset int
}

func (r *repeatReader) Read(p []byte) (int, error) {
	if r.n == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.text[r.offset:])
	r.offset += n
	if r.offset == len(r.text) {
		r.offset = 0
		r.n--
	}
	return n, nil
}

// largeInputs returns an input of n MiB in each format.
func largeInputs(n int) map[string]io.Reader {
	times := func(text string) io.Reader { return &repeatReader{text: text, n: n << 20 / len(text)} }
	return map[string]io.Reader{
		"json": times(`{"kind":"send","payload":{"to":"ann@example.org"}}` + "\n"),
		"yaml": times("kind: send\npayload: {to: ann@example.org}\n---\n"),
		"csv":  io.MultiReader(strings.NewReader("kind,payload.to\n"), times("send,ann@example.org\n")),
	}
}

// BenchmarkRead shows that time grows with the size, and that memory does not.
func BenchmarkRead(b *testing.B) {
	for _, size := range []int{1, 10} {
		for _, form := range []string{"json", "yaml", "csv"} {
			b.Run(fmt.Sprintf("%s/%dMiB", form, size), func(b *testing.B) {
				b.SetBytes(int64(size) << 20)
				peak := uint64(0)
				for b.Loop() {
					n := 0
					for _, err := range Read(largeInputs(size)[form], testOptions) {
						if err != nil {
							b.Fatal(err)
						}
						n++
						if n%1000 == 0 {
							var m runtime.MemStats
							runtime.ReadMemStats(&m)
							peak = max(peak, m.HeapInuse)
						}
					}
				}
				b.ReportMetric(float64(peak)/(1<<20), "peak-MiB")
			})
		}
	}
}

// An oversized record is rejected as soon as it reaches the limit, and is not read to its end.
func TestTooLong(t *testing.T) {
	for name, text := range map[string]string{"json": `{"kind":"`, "yaml": "kind: \"", "csv": "kind,text\na,\""} {
		t.Run(name, func(t *testing.T) {
			rest := &repeatReader{text: strings.Repeat("a", 1<<10), n: 64 << 10}
			var failed error
			for _, err := range Read(io.MultiReader(strings.NewReader(text), rest), testOptions) {
				failed = err
			}
			if !errors.Is(failed, errTooLong) {
				t.Errorf("error %v, want %v", failed, errTooLong)
			}
			if read := 64<<10 - rest.n; read > 2*MaxRecordBytes>>10 {
				t.Errorf("%d KiB were read", read)
			}
		})
	}
}
