package settings

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/pflag"
)

// settingsUnderTest are the settings of the tests below.
type settingsUnderTest struct {
	kind, payload, dir, note string
	masters, files           []string
	labels, have             map[string]string
	deep, fence              bool
	fenceGiven               bool
	ttl                      time.Duration
}

func (s *settingsUnderTest) table() Table {
	return Table{
		{Flag: "kind", Env: "T_KIND", Path: "kind", Arg: "KIND", Narrows: true, Value: Text(&s.kind, nil)},
		{Flag: "note", Arg: "TEXT", Value: Text(&s.note, nil)},
		{Flag: "payload", Arg: "TEXT", Whole: true, Bytes: true, Value: Text(&s.payload, nil)},
		{Flag: "dir", Env: "T_DIR", Path: "dir", Arg: "DIR", Value: Path(&s.dir)},
		{Flag: "file", Arg: "FILE", List: true, Whole: true, Value: Paths(&s.files)},
		{Flag: "masters", Env: "T_MASTERS", Path: "masters", Arg: "HOST:PORT,…", List: true, Value: List(&s.masters, CheckDialAddr)},
		{Flag: "label", Env: "T_LABEL", Path: "labels", Arg: "KEY=VALUE", List: true, Value: Pairs(&s.labels, 16)},
		{Flag: "have", Arg: "KEY=VALUE", List: true, Value: JoinedPairs(&s.have, 16)},
		{Flag: "deep", Path: "deep", Env: "T_DEEP", Value: Switch(&s.deep)},
		{Flag: "fence", Value: OptionalSwitch(&s.fence, &s.fenceGiven)},
		{Flag: "ttl", Path: "ttl", Env: "T_TTL", Arg: "DURATION", Value: Duration(&s.ttl, time.Second, 24*time.Hour)},
	}
}

// resolveInputs resolves a command line, environment variables and a file. It returns the settings,
// and the problems one per line.
func resolveInputs(t *testing.T, args []string, env map[string]string, file string) (*settingsUnderTest, string) {
	t.Helper()
	s := new(settingsUnderTest)
	all := s.table()
	flags := pflag.NewFlagSet("t", pflag.ContinueOnError)
	all.Bind(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	f, problems := parseFile("f", []byte(file), all)
	problems = append(problems, all.Resolve(Input{Flags: flags, Args: args, Env: env, File: f})...)
	problems = append(problems, UnknownFlags(flags, args)...)
	var lines []string
	for _, p := range problems {
		lines = append(lines, p.String())
	}
	return s, strings.Join(lines, "\n")
}

// The forms in which users commonly type a value resolve to the same result as the canonical form.
func TestCommonInputFormsAreNormalized(t *testing.T) {
	home, err := os.UserHomeDir()
	if err != nil {
		t.Skip(err)
	}
	tests := []struct {
		name string
		args []string
		env  map[string]string
		file string
		want settingsUnderTest
	}{
		{name: "last comma", args: []string{"--masters", "a:1, b:2,"}, want: settingsUnderTest{masters: []string{"a:1", "b:2"}}},
		{name: "last comma in a variable", env: map[string]string{"T_MASTERS": "a:1,"}, want: settingsUnderTest{masters: []string{"a:1"}}},
		{name: "last comma in the file", file: "masters: 'a:1,'", want: settingsUnderTest{masters: []string{"a:1"}}},
		{name: "comma in a label", args: []string{"--label", "title=Hello, world"}, want: settingsUnderTest{labels: map[string]string{"title": "Hello, world"}}},
		{name: "escaped comma", args: []string{"--label", `title=a\,b=c`}, want: settingsUnderTest{labels: map[string]string{"title": "a,b=c"}}},
		{name: "blanks around =", args: []string{"--label", "a = 1"}, want: settingsUnderTest{labels: map[string]string{"a": "1"}}},
		{name: "labels in a variable", env: map[string]string{"T_LABEL": `a=1,b=2\,3`}, want: settingsUnderTest{labels: map[string]string{"a": "1", "b": "2,3"}}},
		{name: "labels in the file", file: "labels: {title: 'a,b=c'}", want: settingsUnderTest{labels: map[string]string{"title": "a,b=c"}}},
		{name: "home", args: []string{"--dir=~/x"}, want: settingsUnderTest{dir: home + "/x"}},
		{name: "home in a variable", env: map[string]string{"T_DIR": "~"}, want: settingsUnderTest{dir: home}},
		{name: "home in the file", file: "dir: ~/x", want: settingsUnderTest{dir: home + "/x"}},
		{name: "path in Latin-1", args: []string{"--dir", "K\xf6ln"}, want: settingsUnderTest{dir: "K\xf6ln"}},
		{name: "files", args: []string{"--file=~/a,b", "--file", "K\xf6ln"}, want: settingsUnderTest{files: []string{home + "/a,b", "K\xf6ln"}}},
		{name: "payload in Latin-1", args: []string{"--payload", "K\xf6ln"}, want: settingsUnderTest{payload: "K\xf6ln"}},
		{name: "empty payload", args: []string{"--payload", ""}},
		{name: "empty, and no condition", args: []string{"--note", ""}},
		{name: "quotes within", args: []string{"--note", "Import “Q3”"}, want: settingsUnderTest{note: "Import “Q3”"}},
		{name: "several in one", args: []string{"--have", "gpu=a100,zone=eu"}, want: settingsUnderTest{have: map[string]string{"gpu": "a100", "zone": "eu"}}},
		{name: "switch turned off", args: []string{"--deep=False"}, env: map[string]string{"T_DEEP": "TRUE"}},
		{name: "switch in the file", file: "deep: yes", want: settingsUnderTest{deep: true}},
		{name: "switch that is off", args: []string{"--fence=no"}, want: settingsUnderTest{fenceGiven: true}},
		{name: "days in the file", file: "ttl: 1 day", want: settingsUnderTest{ttl: 24 * time.Hour}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, problems := resolveInputs(t, tt.args, tt.env, tt.file)
			if problems != "" {
				t.Fatal(problems)
			}
			if diff := cmp.Diff(tt.want, *got, cmp.AllowUnexported(settingsUnderTest{})); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// A value that is meaningless or ambiguous is rejected, and the error shows the correct form.
func TestEmptyOrAmbiguousValuesAreRejected(t *testing.T) {
	tests := []struct {
		name string
		args []string
		env  map[string]string
		file string
		want []string
	}{
		{name: "empty", args: []string{"--kind", ""}, want: []string{`--kind (or kind, or T_KIND): given, but empty (got "", want KIND)`, "unset shell variable"}},
		{name: "blank", args: []string{"--kind", " "}, want: []string{"given, but empty"}},
		{name: "empty in the file", file: "kind: ''", want: []string{"given, but empty", "f:1"}},
		{name: "empty variable", env: map[string]string{"T_KIND": ""}, want: []string{"set but empty"}},
		{name: "one empty of two", args: []string{"--masters", "a:1", "--masters", ""}, want: []string{"--masters", "given, but empty"}},
		{name: "line end", args: []string{"--kind", "send\r"}, want: []string{`typographic quotes (got "send\r", want "send")`}},
		{name: "printed quotes", args: []string{"--kind", "“send”"}, want: []string{`want "send")`}},
		{name: "empty label", args: []string{"--label", ""}, want: []string{"--label", "given, but empty"}},
		{name: "label behind a last comma", env: map[string]string{"T_LABEL": "a=1,"}, want: []string{"--label", "not a pair"}},
		{name: "not UTF-8", args: []string{"--kind", "K\xf6ln"}, want: []string{`--kind`, "not UTF-8", `"K\xf6ln"`}},
		{
			name: "one label or two", args: []string{"--label", "title=a,b=c"},
			want: []string{"one value with a comma, or two pairs?", "--label 'title=a' --label 'b=c'", `or one as --label 'title=a\,b=c'`},
		},
		{name: "nothing behind a comma", args: []string{"--label", "a=1,"}, want: []string{"or two pairs?", "--label 'KEY=VALUE'", `'a=1\,'`}},
		{name: "no file", args: []string{"--file", "a", "--file", ""}, want: []string{"--file", "not a path"}},
		{name: "another's home", args: []string{"--dir=~bob/x"}, want: []string{"--dir", "another user's home directory"}},
		{name: "no switch", args: []string{"--deep=maybe"}, want: []string{"--deep", "not a boolean", "true or false"}},
		{name: "value behind a switch", args: []string{"--deep", "false"}, want: []string{`--deep: the next word is not taken as its value (got "false", want --deep=false)`}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, problems := resolveInputs(t, tt.args, tt.env, tt.file)
			for _, want := range tt.want {
				if !strings.Contains(problems, want) {
					t.Errorf("got %q, want %q in it", problems, want)
				}
			}
		})
	}
}
