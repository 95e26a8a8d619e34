package placeholder

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var (
	// shells maps the shells whose scripts can have placeholders to their syntax. sh is parsed as
	// Bash, because it is Bash on some systems.
	shells = map[string]syntax.LangVariant{
		"sh": syntax.LangBash, "dash": syntax.LangBash, "ash": syntax.LangBash, "bash": syntax.LangBash, "rbash": syntax.LangBash,
		"ksh": syntax.LangMirBSDKorn, "mksh": syntax.LangMirBSDKorn, "zsh": syntax.LangZsh,
	}
	otherShells = []string{"csh", "tcsh", "fish", "ksh93", "yash", "posh", "$SHELL", "$BASH", "$0"}
	// shellStarters are programs that pass the value of their option -c to a shell.
	shellStarters = []string{"su", "runuser", "sg", "flock", "script"}
	// wrappers are programs that run the command in their arguments.
	wrappers = []string{"env", "exec", "sudo", "doas", "nice", "nohup", "setsid", "stdbuf", "timeout", "busybox", "chroot", "ssh", "docker", "podman", "kubectl"}

	commandOptionPattern = regexp.MustCompile(`^(-[a-zA-Z]*c[a-zA-Z]*|--command)$`)
	stdinOptionPattern   = regexp.MustCompile(`^-[a-zA-Z]*s[a-zA-Z]*$`)
)

func isShell(program string) bool {
	_, known := shells[path.Base(program)]
	return known || slices.Contains(otherShells, path.Base(program))
}

// firstOperand returns the index of the first argument after the options of the shell argv[at],
// which may be len(argv). isCode is true if that argument is a script, and false if it is a file
// name.
func firstOperand(argv []string, at int) (i int, isCode bool) {
	for i = at + 1; i < len(argv) && (strings.HasPrefix(argv[i], "-") || strings.HasPrefix(argv[i], "+")); i++ {
		option := argv[i]
		isCode = isCode || commandOptionPattern.MatchString(option)
		if option == "--rcfile" || option == "--init-file" || (!strings.HasPrefix(option, "--") && strings.ContainsAny(option, "oO")) { // as in -o pipefail
			i++
		}
	}
	return min(i, len(argv)), isCode
}

// findInlineScript returns the index of the script in a command such as "nice bash -ec SCRIPT", and
// the shell's name. The index is 0 if there is no such script.
func findInlineScript(argv []string) (script int, shell string) {
	for at, program := range argv {
		if _, known := shells[path.Base(program)]; !known {
			continue
		}
		if i, command := firstOperand(argv, at); command && i < len(argv) {
			return i, path.Base(program)
		}
	}
	return 0, ""
}

// isScript reports whether a shell will run argv[i] as code.
func isScript(argv []string, i int) bool {
	for at, program := range argv[:i] {
		if script, command := firstOperand(argv, at); isShell(program) && command && script == i {
			return true
		}
		if !isShell(program) && !slices.Contains(shellStarters, path.Base(program)) {
			continue
		}
		if strings.HasPrefix(argv[i], "--command=") {
			return true
		}
		// In "flock FILE grep -c x", the option belongs to grep.
		if !isShell(program) && commandOptionPattern.MatchString(argv[i-1]) && countOperands(argv[at+1:i]) <= 1 {
			return true
		}
	}
	return false
}

// countOperands counts the arguments that are neither options nor numbers. Numbers are usually the
// values of options.
func countOperands(args []string) (n int) {
	for _, arg := range args {
		if !strings.HasPrefix(arg, "-") && strings.Trim(arg, "0123456789.") != "" {
			n++
		}
	}
	return n
}

// scriptFileIndex returns the index of the file that a command runs as a script, or len(argv) if it
// runs its standard input. It returns -1 for any other command.
func scriptFileIndex(argv []string) int {
	at := slices.IndexFunc(argv, isShell)
	if len(argv) > 0 && (argv[0] == "." || argv[0] == "source") {
		at = 0
	}
	if at < 0 || (at > 0 && !slices.Contains(wrappers, path.Base(argv[0]))) {
		return -1
	}
	i, command := firstOperand(argv, at)
	switch {
	case command:
		return -1
	case i < len(argv) && argv[i] == "/dev/stdin", slices.ContainsFunc(argv[at:i], stdinOptionPattern.MatchString):
		return len(argv)
	}
	return i
}
