package main

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// stackSample is one sample of perf: the running process and its call stack.
type stackSample struct {
	pid     int
	command string
	frames  string // function names, one per line, innermost first
}

// readStacks parses the output of `perf script -F comm,pid,ip,sym`. Each sample consists of a line
// that names the process, a line for each frame, and an empty line.
func readStacks(r io.Reader) ([]stackSample, error) {
	var stacks []stackSample
	var frames strings.Builder
	var current *stackSample
	flush := func() {
		if current != nil {
			current.frames = frames.String()
			stacks = append(stacks, *current)
		}
		current = nil
		frames.Reset()
	}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		switch {
		case line == "":
			flush()
		case current == nil:
			at := strings.LastIndexByte(line, ' ')
			pid, err := strconv.Atoi(line[at+1:])
			if err != nil {
				return nil, fmt.Errorf("read samples: %q names no process", line)
			}
			current = &stackSample{pid: pid, command: strings.TrimSpace(line[:max(at, 0)])}
		default:
			_, symbol, _ := strings.Cut(line, " ")
			frames.WriteString(symbol)
			frames.WriteByte('\n')
		}
	}
	flush()
	return stacks, lines.Err()
}
