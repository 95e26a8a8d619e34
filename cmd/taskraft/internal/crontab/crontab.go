package crontab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/taskraft/taskraft/cluster/cron"
)

// Job is a crontab line that runs a command.
type Job struct {
	Line    int // starts at 1
	Rule    string
	Zone    string // from CRON_TZ; empty for the machine's zone
	User    string // set only in a system crontab, which has a user column
	Shell   string // runs Command with -c
	Dir     string // from HOME; empty if that is not set
	Env     map[string]string
	Command string
	Stdin   string
	Jitter  time.Duration // from RANDOM_DELAY
}

// Skipped describes a crontab line that was not imported, and the reason.
type Skipped struct {
	Line int
	// Job is true if the line was read as a job, which will therefore not run. It is false for an
	// ignored variable.
	Job bool
	Why string
	// Mistake is set if the line is invalid, as opposed to unsupported. An invalid line may be a
	// bad edit of a job that was imported earlier.
	Mistake bool
}

func (l Skipped) String() string { return fmt.Sprintf("line %d: %s", l.Line, l.Why) }

// variablePattern matches a line of the form NAME = value. Quotes around the name or the value
// preserve white space.
var variablePattern = regexp.MustCompile(`^(?:"([^"=]+)"|'([^'=]+)'|([^\s="'][^\s=]*))\s*=\s*(?:"([^"]*)"|'([^']*)'|([^"'].*|))\s*$`)

// variableStartPattern matches the start of a line that was meant to set a variable.
var variableStartPattern = regexp.MustCompile(`^(\w+)\s*=`)

// ignoredVariables maps the variables that configure cron itself to an explanation of why they have
// no effect.
var ignoredVariables = map[string]string{
	"MAILTO":                    "output is not mailed: it is in the task's result",
	"MAILFROM":                  "nothing is mailed",
	"CONTENT_TYPE":              "nothing is mailed",
	"CONTENT_TRANSFER_ENCODING": "nothing is mailed",
	"START_HOURS_RANGE":         "tasks start according to their cron expression only",
}

// Read parses a crontab, and returns its jobs and the lines that it skipped. If system is set, the
// sixth field is the user, as in /etc/crontab.
func Read(in io.Reader, system bool) (jobs []Job, skipped []Skipped, err error) {
	env := make(map[string]string)
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)
	n := 0
	for lines.Scan() {
		n++
		line := strings.TrimLeft(lines.Text(), " \t")
		if strings.TrimSpace(line) == "" || line[0] == '#' {
			continue
		}
		if m := variablePattern.FindStringSubmatch(line); m != nil {
			name, value := m[1]+m[2]+m[3], m[4]+m[5]+strings.TrimSpace(m[6])
			if reason, known := ignoredVariables[name]; !known {
				env[name] = value
			} else if value != "" {
				skipped = append(skipped, Skipped{Line: n, Why: name + ": " + reason})
			}
			continue
		}
		job, err := parseJob(line, system)
		if last := len(jobs) - 1; err != nil && !errors.Is(err, errReboot) && last >= 0 && jobs[last].Line == n-1 && strings.HasSuffix(jobs[last].Command, `\`) {
			// The previous line ends with a backslash, and was meant to continue here. Drop its
			// job, so that half of a command does not run.
			jobs = jobs[:last]
			skipped = append(skipped, Skipped{Line: n - 1, Job: true, Why: "a command cannot continue on the next line: join the lines", Mistake: true})
			continue
		}
		if err != nil {
			skipped = append(skipped, Skipped{Line: n, Job: true, Why: err.Error(), Mistake: !errors.Is(err, errReboot)})
			continue
		}
		job.Line = n
		if err := job.applyEnv(env); err != nil {
			skipped = append(skipped, Skipped{Line: n, Job: true, Why: err.Error(), Mistake: true})
			continue
		}
		jobs = append(jobs, job)
	}
	if err := lines.Err(); err != nil {
		return nil, nil, fmt.Errorf("read crontab: %w", err)
	}
	return jobs, skipped, nil
}

// applyEnv configures a job with the variables that the lines above it have set.
func (j *Job) applyEnv(env map[string]string) error {
	j.Env = maps.Clone(env)
	j.Zone = env["CRON_TZ"]
	j.Dir = env["HOME"]
	j.Shell = "sh"
	if shell := env["SHELL"]; shell != "" {
		j.Shell = shell
	}
	delete(j.Env, "CRON_TZ")
	delete(j.Env, "RANDOM_DELAY")
	if _, err := cron.LoadZone(j.Zone); err != nil {
		return fmt.Errorf("CRON_TZ: %w", err)
	}
	if text := env["RANDOM_DELAY"]; text != "" {
		minutes, err := strconv.Atoi(text)
		if err != nil || minutes < 0 || minutes > 24*60 {
			return fmt.Errorf("RANDOM_DELAY: got %q, want 0 to 1440 minutes", text)
		}
		j.Jitter = time.Duration(minutes) * time.Minute
	}
	return nil
}

var errReboot = errors.New("@reboot is not supported: run the command from the machine's service manager")

// parseJob parses a line that has a cron expression, a user if system is set, and a command.
func parseJob(line string, system bool) (Job, error) {
	line = strings.TrimPrefix(line, "-") // in cron, a leading "-" only suppresses logging
	if m := variableStartPattern.FindStringSubmatch(line); m != nil {
		return Job{}, fmt.Errorf("the value of %s must end with its closing quote: not even a comment can follow it", m[1])
	}
	count := 5
	if line != "" && line[0] == '@' {
		count = 1
	}
	fields, rest := cutFields(line, count)
	job := Job{Rule: strings.Join(fields, " ")}
	if strings.EqualFold(job.Rule, "@reboot") {
		return job, errReboot
	}
	if i := strings.IndexFunc(job.Rule, func(r rune) bool { return r > unicode.MaxASCII }); i >= 0 {
		return job, fmt.Errorf("the time fields contain the character %#U, as text copied from a web page may: type them again", []rune(job.Rule[i:])[0])
	}
	if next, _ := cutFields(rest, 1); count == 5 && len(next) > 0 && sixthTimeFieldPattern.MatchString(next[0]) {
		return job, fmt.Errorf("%q looks like a sixth time field, but a crontab has five and none for seconds: "+
			"remove the seconds field or, if this is the command, write its path", next[0])
	}
	var err error
	if job.Rule, err = convertCronExpression(fields, rest); err != nil {
		return job, err
	}
	if system {
		var user []string
		user, rest = cutFields(rest, 1)
		job.User = strings.Join(user, "")
	}
	if trimmed := strings.TrimRight(rest, " \t"); !strings.HasSuffix(trimmed, `\`) { // a trailing backslash may escape a space
		rest = trimmed
	}
	if option, command := cutFields(rest, 1); len(option) > 0 && option[0] == "-n" { // in cron, -n means to mail only failures
		rest = command
	}
	job.Command, job.Stdin = splitStdin(rest)
	if strings.TrimSpace(job.Command) == "" {
		return job, errors.New("there is no command after the cron expression")
	}
	return job, nil
}

// cutFields splits off the first n fields of a line.
func cutFields(line string, n int) (fields []string, rest string) {
	for range n {
		line = strings.TrimLeft(line, " \t")
		end := strings.IndexAny(line, " \t")
		if end < 0 {
			end = len(line)
		}
		if end == 0 {
			break
		}
		fields, line = append(fields, line[:end]), line[end:]
	}
	return fields, strings.TrimLeft(line, " \t")
}

// splitStdin splits text at its first percent sign into the command and its standard input, as cron
// does. In the input, each further percent sign becomes a newline. A percent sign after a backslash
// is literal.
func splitStdin(text string) (command, stdin string) {
	var parts [2]strings.Builder
	part, escaped := 0, false
	for _, c := range text {
		switch {
		case c == '%' && escaped:
			escaped = false
		case escaped:
			parts[part].WriteRune('\\')
			// In the text for standard input, the second of two backslashes may itself start an
			// escape.
			if c == '\\' && part == 1 {
				continue
			}
			escaped = false
		case c == '\\':
			escaped = true
			continue
		case c == '%' && part == 0:
			part = 1
			continue
		case c == '%':
			c = '\n'
		}
		parts[part].WriteRune(c)
	}
	if escaped {
		parts[part].WriteRune('\\')
	}
	command, stdin = parts[0].String(), parts[1].String()
	if stdin != "" && !strings.HasSuffix(stdin, "\n") {
		stdin += "\n"
	}
	return command, stdin
}
