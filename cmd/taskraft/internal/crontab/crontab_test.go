package crontab

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/internal/input/records"
)

func TestRead(t *testing.T) {
	const text = `# every night
SHELL=/bin/bash
PATH = /usr/local/bin:/usr/bin
MAILTO=""
 30 2 * * Mon-Fri  backup --day "$(date +\%F)"  # not a comment
MAILTO=ann
CRON_TZ=Europe/Berlin
HOME = "/srv/a b "
@daily mail -s hello bob%Dear Bob,%100\% sure%
-*/5	*	*	*	7	printf 'a\\%b\n' \
@reboot start-it
61 * * * * never
* * * *
0 0 * * *
`
	env := map[string]string{"SHELL": "/bin/bash", "PATH": "/usr/local/bin:/usr/bin"}
	home := map[string]string{"SHELL": "/bin/bash", "PATH": "/usr/local/bin:/usr/bin", "HOME": "/srv/a b "}
	want := []Job{
		{Line: 5, Rule: "30 2 * * Mon-Fri", Shell: "/bin/bash", Env: env, Command: `backup --day "$(date +%F)"  # not a comment`},
		{Line: 9, Rule: "@daily", Zone: "Europe/Berlin", Shell: "/bin/bash", Dir: "/srv/a b ", Env: home, Command: "mail -s hello bob", Stdin: "Dear Bob,\n100% sure\n"},
		{Line: 10, Rule: "*/5 * * * 7", Zone: "Europe/Berlin", Shell: "/bin/bash", Dir: "/srv/a b ", Env: home, Command: `printf 'a\\`, Stdin: "b\\n' \\\n"},
	}
	jobs, left, err := Read(strings.NewReader(text), false)
	if diff := cmp.Diff(want, jobs); diff != "" || err != nil {
		t.Errorf("error %v, jobs (-want +got):\n%s", err, diff)
	}
	wantLeft := []string{
		"line 6: MAILTO: output is not mailed", "line 11: @reboot is not supported", `line 12: field 1 (minute): "61"`,
		"line 13: got 4 fields", "line 14: there is no command",
	}
	if len(left) != len(wantLeft) {
		t.Fatalf("left out: %v", left)
	}
	for i, l := range left {
		if !strings.HasPrefix(l.String(), wantLeft[i]) || l.Job != (i > 0) || l.Mistake != (i > 1) {
			t.Errorf("left out: %v, want %s", l, wantLeft[i])
		}
	}
}

func TestReadSystem(t *testing.T) {
	jobs, left, err := Read(strings.NewReader("17 *\t* * *\troot\tcd / && run-parts --report /etc/cron.hourly\n@weekly www-data cleanup\n* * * * * root\n"), true)
	if err != nil || len(left) != 1 || len(jobs) != 2 {
		t.Fatalf("jobs %v, left out %v, error %v", jobs, left, err)
	}
	if jobs[0].User != "root" || jobs[0].Command != "cd / && run-parts --report /etc/cron.hourly" || jobs[0].Shell != "sh" {
		t.Errorf("first job: %+v", jobs[0])
	}
	if jobs[1].User != "www-data" || jobs[1].Command != "cleanup" {
		t.Errorf("second job: %+v", jobs[1])
	}
}

func TestRules(t *testing.T) {
	for line, want := range map[string]string{
		"*/60 * * * * a":             "0 * * * *",
		"5-59/90 */24 * * * a":       "5 0 * * *",
		"0 0 */45 */13 */9 a":        "0 0 */31 */12 */7",
		"08 09 * Jan-Mar Sat-Sun a":  "08 09 * JAN-MAR 6,0",
		"0 0 * * Monday a":           "0 0 * * MON",
		"1-9/2,30 0-23/6 1,15 * 7 a": "1-9/2,30 0-23/6 1,15 * 7",
		"7~7 3 * * * a":              "7 3 * * *",
		"0 3 * * * 7z a x.7z":        "0 3 * * *",
		"0 3 * * * monit summary":    "0 3 * * *",
		"0 3 * * * ~/bin/a":          "0 3 * * *",
		"B='x' # note":               "closing quote",
		"30~10 * * * * a":            "want a random range",
		"*/0 * * * * a":              "want a step",
		"5-99/90 * * * * a":          "want 0 to 59",
		"0 22-2 * * * a":             "runs backwards",
		"0 0 3 * * * a":              "sixth time field",
		"0 30 2 * * 1-5 a":           "sixth time field",
		"*/10 * * * * ? a":           "sixth time field",
		"0\u00a03 * * * a":           "character U+00A0",
		"0 3 * * * a \\\n  --more":   "cannot continue on the next line",
		"0 0 3 ? * L a":              "sixth time field",
		"0 0 3 * * mon-fri a":        "sixth time field",
		"0 0 3 ? * FRI#2 2027 a":     "sixth time field",
	} {
		jobs, left, err := Read(strings.NewReader(line), false)
		if err != nil || (len(jobs) == 1 && jobs[0].Rule != want) || (len(jobs) == 0 && !strings.Contains(left[0].Why, want)) {
			t.Errorf("%s: got %+v %v %v, want %s", line, jobs, left, err, want)
		}
	}
}

func TestRandomRange(t *testing.T) {
	seen := make(map[string]bool)
	for n := range 100 {
		line := fmt.Sprintf("~ 2~4 * * * job %d\n", n)
		jobs, _, _ := Read(strings.NewReader(line+line), false)
		if len(jobs) != 2 || jobs[0].Rule != jobs[1].Rule {
			t.Fatalf("%s: got %+v, want the same rule twice", line, jobs)
		}
		seen[strings.Fields(jobs[0].Rule)[1]] = true
	}
	if want := map[string]bool{"2": true, "3": true, "4": true}; !maps.Equal(seen, want) {
		t.Errorf("got the hours %v, want %v", seen, want)
	}
}

// A crontab that an editor on Windows has saved, or that lacks its last newline, gives the same jobs.
func TestReadIgnoresLineEndingsAndBOM(t *testing.T) {
	const clean = "A=b\n@daily one\n\n0 3 * * * two%in\n"
	want, _, _ := Read(strings.NewReader(clean), false)
	for _, saved := range []string{"\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n"), strings.TrimSpace(clean), strings.ReplaceAll(clean, "\n", " \t\n")} {
		text, err := records.NewTextReader(strings.NewReader(saved))
		if err != nil {
			t.Fatal(err)
		}
		got, left, err := Read(text, false)
		if diff := cmp.Diff(want, got); diff != "" || left != nil || err != nil {
			t.Errorf("%q: left out %v, error %v, jobs (-want +got):\n%s", saved, left, err, diff)
		}
	}
}

func TestScript(t *testing.T) {
	jobs, _, _ := Read(strings.NewReader("PATH=/o'k:/bin\nA=b\nRANDOM_DELAY=5\n@daily -n backup; true\nHOME=/srv\nSHELL=/bin/tcsh\n@daily backup"), false)
	for i, want := range []string{`cd; export PATH='/o'\''k:/bin'; backup; true`, `setenv PATH '/o'\''k:/bin'; backup`} {
		script, env := jobs[i].Script()
		if script != want || env["A"] != "b" || env["PATH"] != "" || StripPrelude(script) != jobs[i].Command || jobs[i].Jitter != 5*time.Minute {
			t.Errorf("job %+v: got %s with %v, want %s", jobs[i], script, env, want)
		}
	}
}

func TestTitle(t *testing.T) {
	for command, want := range map[string]string{
		"/opt/backup.sh --keep 7 >/var/log/b.log 2>&1":                                 "backup",
		"cd /srv/app && LANG=C nice -n 10 python3.12 manage.py clearsessions":          "manage-clearsessions",
		"test -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }": "daily",
		"flock -n /tmp/sync.lock /usr/bin/rsync -a a b":                                "rsync",
		"/usr/bin/flock -w 5 /run/busy /opt/export.sh":                                 "export",
		"(flock -n 9 || exit 1; /opt/load.sh) 9>/run/busy":                             "load",
		"sudo -H -u postgres vacuumdb -a":                                              "vacuumdb",
		`bash -c "certbot renew" # twice a day`:                                        "certbot-renew",
		"php /var/www/artisan schedule:run":                                            "artisan-schedule-run",
		"/usr/bin/\u5907\u4efd":                                                        "job",
	} {
		if got := (&Job{Command: command}).Title(); got != want {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add("* * * * * a%b\\%c", true)
	f.Add("A='b'\n@daily x\\", false)
	f.Fuzz(func(t *testing.T, text string, system bool) {
		jobs, _, _ := Read(strings.NewReader(text), system)
		for _, j := range jobs {
			if strings.TrimSpace(j.Command) == "" || j.Rule == "" || j.Shell == "" || j.Title() == "" {
				t.Errorf("%q gives %+v", text, j)
			}
		}
	})
}
