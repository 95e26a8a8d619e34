package crontab

import (
	"maps"
	"strings"
	"testing"
)

func TestMatchEditedJobs(t *testing.T) {
	jobs := func(lines string) (out []Job) {
		for line := range strings.SplitSeq(lines, "\n") {
			rule, command, _ := strings.Cut(line, " ")
			out = append(out, Job{Rule: rule, Command: command})
		}
		return out
	}
	const regions = "1 /opt/sync.sh --region=eu\n2 /opt/sync.sh --region=us"
	for _, tt := range []struct {
		name, before, after string
		want                map[int]int
	}{
		{"times swapped", regions, "1 /opt/sync.sh -v --region=us\n2 /opt/sync.sh -v --region=eu", map[int]int{0: 1, 1: 0}},
		{"one removed", regions, "1 /opt/sync.sh --region=us -v", map[int]int{0: 1}},
		{"one added above", "1 sync eu", "1 sync -v us\n2 sync -v eu", map[int]int{1: 0}},
		{"argument and time", "1 /opt/backup.sh db", "2 /opt/backup.sh database", map[int]int{0: 0}},
		{"words edited", "1 backup file\n2 backup user", "1 backup users\n2 backup files", map[int]int{0: 1, 1: 0}},
		{"wrapped", "1 backup", "2 flock /run/b.lock nice /opt/backup.sh >/dev/null 2>&1", map[int]int{0: 0}},
		{"script renamed", "1 /opt/backup.sh db", "1 /opt/backup2.sh db", map[int]int{0: 0}},
		{"the rule breaks a tie", "1 poll\n2 poll", "2 poll -v", map[int]int{0: 1}},
		{"another job at that time", "1 /opt/backup.sh db", "1 /opt/report.py --weekly", nil},
		{"another job in the same wrapping", "1 cd /srv/app && ./a >>log 2>&1", "2 cd /srv/app && ./b >>log 2>&1", nil},
	} {
		if got := MatchEditedJobs(jobs(tt.before), jobs(tt.after)); !maps.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
