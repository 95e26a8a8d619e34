package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/taskraft/taskraft/bench/report"
	"github.com/taskraft/taskraft/bench/sdk"
)

// sdkFile is the content of sdk-LANGUAGE.json.
type sdkFile struct {
	Time     time.Time         `json:"time"`
	Command  string            `json:"command"`
	Machine  report.Machine    `json:"machine"`
	Versions map[string]string `json:"versions"`
	Packages []string          `json:"packages"` // the package versions of the peer's client
	Runs     []sdk.Run         `json:"runs"`
}

// compareSDKs runs the comparisons of -sdk. about describes the machine and the command.
func compareSDKs(ctx context.Context, o options, dir string, about *report.File) error {
	for _, c := range o.sdks {
		file := sdkFile{Time: about.Time, Command: about.Command, Machine: about.Machine, Versions: about.Versions}
		var err error
		if file.Packages, err = c.Versions(); err != nil {
			return err
		}
		file.Runs, err = c.Run(ctx, sdk.Plan{Rounds: o.rounds, Warmup: o.warmup, Measure: o.measure, Dir: dir, Taskraft: o.taskraft, Talk: logProgress})
		if err != nil {
			return err
		}
		if err := c.WriteTable(os.Stdout, file.Runs); err != nil {
			return err
		}
		if o.out != "" {
			if err := file.write(filepath.Join(o.out, "sdk-"+c.Name+".json")); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f sdkFile) write(path string) error {
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	logProgress("\nwritten: %s", path)
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
