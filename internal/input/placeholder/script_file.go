package placeholder

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const (
	maxScriptBytes = 256 << 10
	// maxScriptFiles limits the number of files in a Scanner's cache.
	maxScriptFiles = 1000
)

var (
	// localWrappers are programs that run the command in their arguments on the same machine, and
	// with the same variables.
	localWrappers        = []string{"env", "exec", "nice", "nohup", "setsid", "stdbuf", "time", "timeout"}
	wrapperArgPattern    = regexp.MustCompile(`^(-|[\d.]+[smhd]?$|\w+=)`)
	profileOptionPattern = regexp.MustCompile(`^(-[a-zA-Z]*[li][a-zA-Z]*|--login)$`)
)

// fileScript is a file that has been parsed as a shell script.
type fileScript struct {
	file    *syntax.File
	shebang []string // the words of the file's #! line
}

// skipWrappers returns the index of the program in a command such as "nice -n 5 PROGRAM".
func skipWrappers(argv []string) (at int) {
	for at < len(argv)-1 && (slices.Contains(localWrappers, path.Base(argv[at])) || (at > 0 && wrapperArgPattern.MatchString(argv[at]))) {
		at++
	}
	return at
}

// startsShell reports whether a command runs a shell whose scripts can be parsed.
func startsShell(argv []string) bool {
	if len(argv) == 0 {
		return false
	}
	_, known := shells[path.Base(argv[skipWrappers(argv)])]
	return known
}

// findScriptFile returns the index of the argument that may name a script file, as in ./job.sh or
// "bash job.sh", or -1.
func findScriptFile(argv []string) int {
	at := skipWrappers(argv)
	if startsShell(argv) {
		if i, command := firstOperand(argv, at); !command && i < len(argv) {
			return i
		}
	} else if strings.Contains(argv[at], "/") {
		return at
	}
	return -1
}

// loadsProfile reports whether the shell that a command starts runs startup files, which can set variables.
func loadsProfile(argv []string) bool {
	return slices.ContainsFunc(argv, func(arg string) bool { return path.Base(arg) == "zsh" || profileOptionPattern.MatchString(arg) })
}

// load returns the parsed script in a local file, or nil if the file is missing, too large or not a
// script. It caches the result.
func (s *Scanner) load(dir, name string) *fileScript {
	if !filepath.IsAbs(name) {
		if dir == "" {
			return nil
		}
		// Avoid filepath.Join, which removes ".." textually. That gives the wrong file if ".."
		// follows a symbolic link.
		name = dir + string(filepath.Separator) + name
	}
	script, known := s.files[name]
	if !known {
		if s.files == nil || len(s.files) == maxScriptFiles {
			s.files = make(map[string]*fileScript)
		}
		script = parseFile(name)
		s.files[name] = script
	}
	return script
}

func parseFile(name string) *fileScript {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() || info.Size() > maxScriptBytes {
		return nil
	}
	source, err := os.ReadFile(name)
	if err != nil {
		return nil
	}
	file, err := syntax.NewParser().Parse(bytes.NewReader(source), "")
	if err != nil {
		return nil
	}
	script := &fileScript{file: file}
	first, _, _ := bytes.Cut(source, []byte("\n"))
	if line, ok := strings.CutPrefix(string(first), "#!"); ok {
		script.shebang = strings.Fields(line)
	}
	return script
}
