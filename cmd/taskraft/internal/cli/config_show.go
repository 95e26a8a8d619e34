package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/security/trust"
)

func configCommand(a *app.App) *cobra.Command {
	return a.Group("config", "Show and validate the configuration", configShowCommand(a), configValidateCommand(a))
}

// settingView is one setting as `config show` prints it.
type settingView struct {
	Path   string `json:"path"`
	Value  string `json:"value"`
	Origin string `json:"origin"`
	Flag   string `json:"flag"`
	Env    string `json:"env"`
	Doc    string `json:"doc"`
}

// optionalFileSettings returns all settings that a configuration file may contain, with none of
// them marked as required. A file for one command thus need not contain the settings that another
// command requires.
func optionalFileSettings(c *app.Config) settings.Table {
	var rows settings.Table
	for _, r := range allSettings(c) {
		if r.Path == "" {
			continue
		}
		r.Required = false
		rows = append(rows, r)
	}
	return rows
}

func configShowCommand(a *app.App) *cobra.Command {
	var origin bool
	rows := optionalFileSettings(&a.Config)
	own := settings.Table{{Flag: "origin", Value: settings.Switch(&origin), Doc: "show where each value comes from"}}
	return a.Command(app.Spec{
		Use: "show [flags]", Short: "Print every setting with its value",
		Long: `Print the effective value of every setting. A flag takes precedence over an environment
variable, and an environment variable over the configuration file.`,
		Example: "  taskraft config show --origin --config taskraft.yaml",
		Rows:    slices.Concat(own, rows),
		Run: func(context.Context, []string) error {
			type S = settingView
			columns := []show.Column[S]{
				{Head: "SETTING", Cell: func(s S) string { return s.Path }},
				{Head: "VALUE", Cell: func(s S) string { return s.Value }},
				{Head: "FLAG", Wide: true, Cell: func(s S) string { return strings.TrimSuffix("--"+s.Flag, "--") }},
				{Head: "VARIABLE", Wide: true, Cell: func(s S) string { return s.Env }},
			}
			if origin {
				columns = append(columns, show.Column[S]{Head: "ORIGIN", Cell: func(s S) string { return s.Origin }})
			}
			list := show.NewList(a.Printer(), "settings", func(s S) string { return s.Path }, columns)
			for _, r := range rows {
				if err := list.Add(S{r.Path, r.DisplayValue(), r.Origin().String(), r.Flag, r.Env, r.Doc}); err != nil {
					return err
				}
			}
			if a.Caller.Token != "" {
				if err := list.Add(tokenSettingView(&a.Caller)); err != nil {
					return err
				}
			}
			return list.Close()
		},
	})
}

func configValidateCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "validate [FILE] [flags]", Short: "Validate a configuration file",
		Long: `Validate the keys of a configuration file and each value individually. Combinations of
values are checked when a master starts.`,
		Example: "  taskraft config validate taskraft.yaml",
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			name := a.Config.File
			if len(args) > 0 {
				name = args[0]
			}
			if name == "" || len(args) > 1 {
				return app.MissingArg("FILE", "taskraft config validate taskraft.yaml")
			}
			rows := optionalFileSettings(new(app.Config))
			file, bad := settings.ReadFile(name, rows)
			if len(args) == 0 {
				// Without an argument, this is the --config file. Its problems were already
				// reported when the settings were read, as for every command.
				bad = nil
			} else if file != nil {
				for _, w := range file.Warnings {
					a.Warn("%s", w)
				}
			}
			return append(bad, rows.Resolve(settings.Input{Flags: cmd.Flags(), File: file})...)
		},
		Run: func(_ context.Context, args []string) error {
			_, err := fmt.Fprintln(a.Out, strings.Join(append(args, a.Config.File)[:1], "")+": ok")
			return err
		},
	})
}

// tokenSettingView describes the caller's token as a setting, without its secret. A token cannot be
// set in the configuration file.
func tokenSettingView(c *app.Caller) settingView {
	v := settingView{Path: "token", Value: "damaged", Origin: c.Origin.String(), Env: app.TokenVariable, Doc: "an access token; only its id is shown"}
	if t, err := trust.ParseToken(c.Token); err == nil {
		v.Value = t.String()
	} else if trust.ExtractJWT(c.Token) != "" {
		v.Value = "JWT"
	}
	return v
}
