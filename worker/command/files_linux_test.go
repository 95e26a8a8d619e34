package command

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

func TestReturnedFiles(t *testing.T) {
	outside := filepath.Dir(writeScript(t, "out", "", 0o600))
	for text, want := range map[string]string{
		`test -f in/empty && : > d/out`:    "",
		`true`:                             "did not create d/out",
		`ln -s ` + outside + `/out d/out`:  "not a regular file",
		`rmdir d; ln -s ` + outside + ` d`: "escapes",
		`mkfifo d/out`:                     "not a regular file",
		`truncate -s 16777217 d/out`:       "16 MiB",
	} {
		p := sh(`printf %s "$PWD"; ` + text)
		p.Files = []cmdpayload.File{{Name: "in/empty"}}
		p.Return = []string{"d/out"}
		res, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p)
		if !strings.Contains(fmt.Sprint(err), cmp.Or(want, "<nil>")) || (len(res.Returned) == 1) != (want == "") {
			t.Errorf("%s: got %v and %v, want %q", text, res.Returned, err, want)
		}
		if left, _ := filepath.Glob(filepath.Dir(res.Stdout) + "*"); res.Stdout == "" || left != nil {
			t.Errorf("%s: of %q, %v is left", text, res.Stdout, left)
		}
	}
}

func TestEveryFileIsReturnedOrNamed(t *testing.T) {
	for text, want := range map[string]string{
		`touch d/in`:                       "[d/] &{0 []} <nil>",
		`mkdir d/e; touch d/e/f other`:     "[d/ d/e/ d/e/f] &{1 [other]} <nil>",
		`echo changed > in; ln -s / d/top`: "[d/] &{2 [d/top in]} <nil>",
		`touch d/half; exit 1`:             "[] &{1 [d/half]} /bin/sh: exit status 1",
		`cd d; touch $(seq 300)`:           "at most 256 files",
	} {
		p := sh(text)
		p.Files = []cmdpayload.File{{Name: "in", Mode: 0o600}, {Name: "d/in", Mode: 0o600}}
		p.Return = []string{"d"}
		res, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p)
		var names []string
		for _, f := range res.Returned {
			names = append(names, f.Name)
		}
		if got := fmt.Sprint(names, res.Discarded, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestRunAsReturnsNoHardLink(t *testing.T) {
	r := newRunnerOrSkip(t, Config{Allow: []string{"*"}, RunAs: unprivilegedUser(t).Username})
	for verb, want := range map[string]string{"mv": "<nil>", "ln": "is a link"} {
		p := sh(verb + " in/a out/b")
		p.Files = []cmdpayload.File{{Name: "in/a", Mode: 0o600}}
		p.Return = []string{"out/b"}
		if _, err := runPayload(t, t.Context(), r, p); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", verb, err, want)
		}
	}
}

func TestFilesRespectTheAllowlist(t *testing.T) {
	files := []cmdpayload.File{{Name: "test", Mode: 0o755}}
	for want, p := range map[string]payload{
		"<nil>":                 {Argv: []string{"test", "-f", "test", "-a", "!", "-x", "test"}, Files: files},
		"is a transferred file": {Argv: []string{"./test"}, Files: files},
		"together with files":   {Argv: []string{"test"}, Env: cmdpayload.Env{"PYTHONPATH": "."}, Files: files},
		`files: "../up"`:        {Argv: []string{"test"}, Files: []cmdpayload.File{{Name: "../up"}}},
		`return: "/absolute"`:   {Argv: []string{"test"}, Return: []string{"/absolute"}},
		"a mode of at most":     {Argv: []string{"test"}, Files: []cmdpayload.File{{Name: "a", Mode: fs.ModeSetuid}}},
	} {
		if _, err := runPayload(t, t.Context(), newTestRunner(t, "test"), p); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAbandonedDirectories(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ws, err := newTestRunner(t, "*").newWorkspace(t.Context(), "mark", &payload{Return: []string{"a/b"}})
	if err != nil {
		t.Fatal(err)
	}
	defer ws.work.Close()
	for _, want := range []int{2, 0} {
		removeAbandonedDirs(slog.Default())
		if left, _ := os.ReadDir(os.TempDir()); len(left) != want {
			t.Errorf("got %v, want %d entries", left, want)
		}
		ws.lock.Close() // simulates a crash
	}
}

func TestFileCache(t *testing.T) {
	var cache fileCache
	var downloads []string
	for _, key := range []string{"", "", "a", "a", "guess", "huge", "huge"} {
		_, err := cache.fetch(t.Context(), cmdpayload.File{Blob: "ref", Cache: key}, func(context.Context, string) ([]byte, error) {
			downloads = append(downloads, key)
			if key == "huge" {
				return make([]byte, maxCacheBytes), nil
			}
			return []byte("x"), nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{"", "", "a", "guess", "huge", "huge"}; !slices.Equal(downloads, want) {
		t.Errorf("got downloads %q, want %q", downloads, want)
	}
}
