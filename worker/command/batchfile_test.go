package command

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func TestBatchArgumentsArePassedLiterally(t *testing.T) {
	for arg, want := range map[string]string{
		`plain`: `plain`, `C:\dir\a-1.txt`: `C:\dir\a-1.txt`, ``: `""`, `two words`: `"two words"`, `a=b`: `"a=b"`, `é`: `"é"`,
		`a&calc`: `"a&calc"`, `a|b>c^(d)`: `"a|b>c^(d)"`, `!PATH!`: `"!PATH!"`, `" & calc & "`: `""" & calc & """`,
		`%PATH%`: `"%%cd:~,%PATH%%cd:~,%"`, `dir\`: `"dir\\"`, `a\\"b\c`: `"a\\\\""b\c"`,
	} {
		got, err := batchCommandLine(`C:\R&D\run.bat`, []string{arg})
		want = `cmd.exe /d /v:OFF /e:ON /s /c ""C:\R&D\run.bat" ` + want + `"`
		if got != want || err != nil {
			t.Errorf("%s: got %s (%v), want %s", arg, got, err, want)
		}
	}
	_, err := batchCommandLine(`C:\run.bat`, []string{"a", "b\ncalc"})
	if err == nil || !strings.Contains(err.Error(), "argv[2]") || !worker.IsPermanent(classifyStartError(new(worker.Task), &payload{Argv: []string{"run"}}, err)) {
		t.Errorf("a line break: %v", err)
	}
	for path, want := range map[string]bool{`a.bat`: true, `A.CMD`: true, `a.bat. .`: true, `a.bat.exe`: false, `acmd`: false} {
		if batchFilePattern.MatchString(path) != want {
			t.Errorf("%s: want batch file %v", path, want)
		}
	}
}
