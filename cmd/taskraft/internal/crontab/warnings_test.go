package crontab

import (
	"strings"
	"testing"
)

func TestWarning(t *testing.T) {
	for _, c := range []struct {
		command string
		system  bool
		want    string
	}{
		{`tar cf $(date +%F).tar x`, false, "first %"},
		{`date -u "+%F %T"`, false, "first %"},
		{`tar cf $(date +\%F).tar x`, false, ""},
		{`mail -s "$(date +\%F)" bob%Hello`, false, ""},
		{`root /opt/backup`, false, "run as a program"},
		{`root /opt/backup`, true, ""},
		{`/opt/backup db`, true, "read as the user"},
		{`cd /srv && backup`, true, "read as the user"},
	} {
		jobs, left, err := Read(strings.NewReader("@daily "+c.command), c.system)
		if len(jobs) != 1 {
			t.Fatalf("%s: left out %v, error %v", c.command, left, err)
		}
		if got := jobs[0].Warning(); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", c.command, got, c.want)
		}
	}
}
