package crontab

import (
	"path"
	"regexp"
	"strings"
)

const maxTitleLen = 28

var (
	redirectionPattern = regexp.MustCompile(`\d*[<>]+&?\s*[^\s;|&]*|&>+\s*\S*|\s#.*`)
	separatorPattern   = regexp.MustCompile(`[;&|(){}]+`)
	// setupCommandPattern matches commands that only prepare for a line's main command.
	setupCommandPattern = regexp.MustCompile(`^(cd|test|\[\[?|sleep|source|\.|export|umask|command|set|if|fi|exit)$`)
	// launcherPattern matches programs that run the program or script in their arguments.
	launcherPattern = regexp.MustCompile(`^(then|exec|env|nice|ionice|nohup|time|timeout|flock|chronic|sudo|(ba|da|z)?sh|(python|php|perl|ruby|node)[\d.]*)$`)
	// launcherOperandPattern matches a launcher up to an argument that could be mistaken for a
	// program: flock's file or sudo's user.
	launcherOperandPattern = regexp.MustCompile(`(^|[\s/;&|(])(flock)(?:\s+(?:-\S+|[\d.]+))*\s+[^\s;&|]+|(^|[\s/;&|(])(sudo)(?:\s+-\S+)*\s+-[A-Za-z]*u\s+\S+`)
	// launcherArgPattern matches the arguments of a wrapper program such as nice, timeout or flock:
	// flags, durations and lock files. It also matches variable assignments.
	launcherArgPattern = regexp.MustCompile(`^(-.*|[\d.]+[smhd]?|\w+=.*|.*\.(lock|lck|pid)|.*/lock/.*)$`)
	// subcommandPattern matches an argument that says what the program does, such as a subcommand.
	subcommandPattern       = regexp.MustCompile(`^[a-z][a-z_:-]*$`)
	invalidNameCharsPattern = regexp.MustCompile(`[^a-z0-9_]+`)
)

// Title returns a short name for the job that is valid as a schedule's name. For example, it
// returns "backup" for "cd /srv && nice ./backup.sh --keep 7".
func (j *Job) Title() string {
	_, title := programAndTitle(j.Command)
	return title
}

// programAndTitle returns the main program of a command line, without its directory and extension,
// and the line's title.
func programAndTitle(line string) (program, title string) {
	line = strings.NewReplacer(`"`, "", "'", "").Replace(redirectionPattern.ReplaceAllString(line, " "))
	line = launcherOperandPattern.ReplaceAllString(line, "$1$2$3$4")
	for _, command := range separatorPattern.Split(line, -1) {
		words := strings.Fields(command)
		for len(words) > 0 && (launcherPattern.MatchString(path.Base(words[0])) || launcherArgPattern.MatchString(words[0])) {
			words = words[1:]
		}
		if len(words) == 0 || setupCommandPattern.MatchString(path.Base(words[0])) {
			continue
		}
		name := path.Base(words[0])
		program = strings.TrimSuffix(name, path.Ext(name))
		title = program
		if name == "run-parts" {
			title = strings.TrimPrefix(path.Base(words[len(words)-1]), "cron.")
		} else if len(words) > 1 && subcommandPattern.MatchString(words[1]) {
			title += "-" + words[1]
		}
		title = invalidNameCharsPattern.ReplaceAllString(strings.ToLower(title), "-")
		title = strings.Trim(title[:min(len(title), maxTitleLen)], "-")
		if title != "" {
			return program, title
		}
	}
	return "", "job"
}
