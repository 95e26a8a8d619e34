//go:build unix

package supervisor

import (
	"strings"
	"testing"
	"time"
)

func TestRestartRule(t *testing.T) {
	for name, test := range map[string]struct {
		firstRun string
		starting bool
		want     string
	}{
		"a crash":           {firstRun: "exit 2", want: "exit status 79"},
		"a kill":            {firstRun: "kill -9 $$", want: "exit status 79"},
		"a stray SIGTERM":   {firstRun: "exit 0", want: "exit status 79"},
		"a wrong setting":   {firstRun: "exit 78", want: "exit status 78"},
		"a removed master":  {firstRun: "exit 13", want: "exit status 13"},
		"unproven settings": {firstRun: "exit 12", starting: true, want: "exit status 12"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			s, err := New(&out, "MARK="+t.TempDir()+"/ran")
			if err != nil {
				t.Fatal(err)
			}
			s.binary = "sh"
			s.initialDelay = time.Millisecond
			if !test.starting {
				s.EnableRestarts()
			}
			last := make(chan string, 1)
			script := `test -e "$MARK" && exit 79; touch "$MARK"; echo $TASKRAFT_SUPERVISED; ` + test.firstRun
			c, err := s.Start(t.Context(), Spec{Name: "w", Args: []string{"-c", script}, StopTimeout: time.Minute, GaveUp: func(status string) { last <- status }})
			if err != nil {
				t.Fatal(err)
			}
			got := <-last
			if err := Stop(c, nil); err != nil || got != test.want || !strings.HasPrefix(out.String(), "w | true\n") {
				t.Errorf("gave up after %q, want %q; %v\n%s", got, test.want, err, &out)
			}
		})
	}
}
