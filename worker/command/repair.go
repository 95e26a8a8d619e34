package command

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

// startRetryInterval is how long the worker takes no tasks for a program that has failed to start,
// unless the program's file changes sooner. It then tries again even if the file is unchanged,
// because the cause may be in another file, such as the interpreter.
const startRetryInterval = 30 * time.Second

// cannotRunUntilProgramFound wraps err so that the task is released, and the worker takes no more
// tasks for the program until it can be found and executed.
func cannotRunUntilProgramFound(name string, err error) error {
	return worker.CannotRunUntil(err, func() bool {
		_, err := resolveProgram(name)
		return err == nil
	})
}

// cannotRunUntilProgramChanges wraps the error of a program that has failed to start, so that the
// task is released. The worker takes no more tasks for the program until its file changes or
// startRetryInterval has passed.
func cannotRunUntilProgramChanges(name string, err error) error {
	path, _ := resolveProgram(name) // after an error, path is "", which has an empty fingerprint
	if fault := diagnoseScript(path); fault != "" {
		err = fmt.Errorf("start %s: %s", name, fault)
	}
	initial, since := fileFingerprint(path), time.Now()
	return worker.CannotRunUntil(err, func() bool { return fileFingerprint(path) != initial || time.Since(since) > startRetryInterval })
}

func fileFingerprint(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Mode(), info.Size(), info.ModTime().UnixNano())
}

// diagnoseScript explains why the kernel cannot run the script at path, or returns "" if it finds
// no problem. The kernel's own errors are misleading: a script with CRLF line endings causes "no
// such file or directory".
func diagnoseScript(path string) string {
	f, err := os.Open(path)
	if err != nil || !hasFileModes { // Windows runs scripts by their extension
		_ = f.Close() // it was opened read-only
		return ""
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 256)) // a partial read is enough
	return diagnoseScriptHead(head)
}

// diagnoseTransferredScript is like diagnoseScript, for one of a task's files. It reads through
// work, because another command of the same user could replace the file with a link.
func diagnoseTransferredScript(work *os.Root, name string) string {
	data, _, err := cmdpayload.ReadFile(work.OpenFile, name)
	if err != nil || !hasFileModes {
		return ""
	}
	return diagnoseScriptHead(data[:min(len(data), 256)])
}

func diagnoseScriptHead(head []byte) string {
	first, _, _ := bytes.Cut(head, []byte("\n"))
	line, isScript := strings.CutPrefix(string(first), "#!")
	switch words := strings.Fields(line); {
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		return "the script is saved as UTF-16: save it as UTF-8"
	case bytes.HasPrefix(head, []byte("\ufeff")):
		return "the script begins with a byte order mark (BOM) instead of #!: save it without the BOM"
	case bytes.HasPrefix(head, []byte("\x7fELF")), !isScript && bytes.IndexByte(head, 0) >= 0: // a binary
		return ""
	case !isScript || len(words) == 0:
		return "the script has no #! line (shebang): begin it with a line such as #!/bin/sh"
	case strings.HasSuffix(line, "\r"):
		return "the script has Windows line endings (CRLF): convert it with dos2unix"
	case fileFingerprint(words[0]) == "":
		return fmt.Sprintf("the script's interpreter %q does not exist", words[0])
	}
	return ""
}
