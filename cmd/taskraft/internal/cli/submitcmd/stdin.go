package submitcmd

import (
	"io"
	"os"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// Standard input is read only on request, because in "while read x; do taskraft submit …; done" it
// belongs to the loop.

// ReadStdin reads standard input for a command's payload. If requested is false, it reads nothing
// and returns "".
func ReadStdin(a *app.App, requested bool) (string, error) {
	if !requested {
		return "", nil
	}
	const hint = "store the data where the workers can read it, and pass its name"
	data, err := io.ReadAll(io.LimitReader(a.Stdin(), taskarg.MaxPayload+1))
	switch {
	case err != nil:
		return "", exit.With(exit.Usage, "", "--stdin: %w", err)
	case len(data) > taskarg.MaxPayload:
		return "", exit.With(exit.Usage, hint, "--stdin: the input is larger than %s", settings.FormatSize(taskarg.MaxPayload))
	case !utf8.Valid(data):
		return "", exit.With(exit.Usage, hint, "--stdin: the input is not text in UTF-8")
	}
	return string(data), nil
}

// pipeStartTimeout is how long to wait for a pipe's writer to produce its first data.
const pipeStartTimeout = 200 * time.Millisecond

// HasUnreadStdin reports whether standard input has data, without consuming any. inherited reports
// whether the parent process has the same standard input, as is the case in a shell loop.
func HasUnreadStdin(a *app.App) (unread, inherited bool) {
	f, ok := a.In.(*os.File)
	if !ok {
		return false, false
	}
	info, err := f.Stat()
	if err != nil {
		return false, false
	}
	parentStdin, err := os.Stat("/proc/" + strconv.Itoa(os.Getppid()) + "/fd/0")
	inherited = err == nil && os.SameFile(info, parentStdin)
	switch {
	// A file that was partly read does not count as unread, because a shell loop is reading it.
	case info.Mode().IsRegular():
		offset, err := f.Seek(0, io.SeekCurrent)
		return err == nil && offset == 0 && info.Size() > 0, inherited
	case info.Mode()&os.ModeNamedPipe == 0:
		return false, inherited
	case inherited:
		return pipeHasData(f, 0), true
	}
	return pipeHasData(f, pipeStartTimeout), false
}

// warnAboutStdin warns if standard input has data that the submit does not pass to the task. There
// is no warning inside a shell loop, unless the submit waits for the task.
func warnAboutStdin(a *app.App, f *Flags) {
	if f.Stdin || f.payloadFile != "" || len(f.files) > 0 || (len(f.argv) == 0 && f.payload != "") {
		return
	}
	if unread, inherited := HasUnreadStdin(a); unread && (!inherited || f.wait || f.Follow) {
		flag := "--payload-file -"
		if len(f.argv) > 0 {
			flag = "--stdin"
		}
		a.Warn("standard input is not passed to the task: add %s to pass it, or < /dev/null to silence this warning", flag)
	}
}
