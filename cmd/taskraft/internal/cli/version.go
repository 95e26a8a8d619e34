package cli

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/clock/zones"
)

// versionView is what `taskraft version -o json` prints.
type versionView struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
	TZData   string `json:"tzdata"`
}

func versionCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "version [-o json]", Short: "Print the version", Rows: a.Config.OutputRows(),
		Run: func(context.Context, []string) error { return printVersion(a) },
	})
}

// versionFromBuildInfo returns the module version if the binary has one, as it does after go
// install. Otherwise it returns the commit, or "dev" if that is unknown too. Masters that run
// different binaries can thus be told apart.
func versionFromBuildInfo(info *debug.BuildInfo) string {
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	revision := buildSetting(info, "vcs.revision")
	if revision == "" {
		return "dev"
	}
	revision = revision[:min(len(revision), 12)]
	if buildSetting(info, "vcs.modified") == "true" {
		revision += "-dirty"
	}
	return revision
}

// buildSetting returns the value of a build setting, or "" if it is not set.
func buildSetting(info *debug.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

func printVersion(a *app.App) error {
	b := versionView{Version: a.Version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, TZData: zones.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		b.Revision = buildSetting(info, "vcs.revision")
	}
	if a.Config.Output == "" {
		a.Config.Output = "table"
	}
	return a.Printer().PrintObject(b, b.Version, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "taskraft %s %s %s tzdata %s\n", b.Version, b.Go, b.Platform, b.TZData)
		return err
	})
}
