package app

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

const (
	// HelpWidth is how wide help is at most: longer lines are hard to read.
	HelpWidth = 80
	// namesWidth is what the names of flags and commands take at most. The text about a
	// longer one begins below it.
	namesWidth = 28
)

// InstallHelp has the commands below root print their help in this form.
func InstallHelp(root *cobra.Command) {
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		_, err := fmt.Fprint(cmd.OutOrStderr(), usageText(cmd, helpColumns(cmd.OutOrStderr())))
		return err
	})
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		about, out := cmd.Long, cmd.OutOrStdout()
		if about == "" {
			about = cmd.Short
		}
		fmt.Fprint(out, reflow(about, helpColumns(out))+"\n"+usageText(cmd, helpColumns(out)))
	})
}

// helpColumns is as many as the terminal has, up to HelpWidth.
func helpColumns(w io.Writer) int {
	if columns := show.TerminalWidth(w); columns > 0 {
		return min(columns, HelpWidth)
	}
	return HelpWidth
}

// showUsage ends a command that was called without saying what to do. Where the flags would fill
// more than a screen, it shows examples only.
func (a *App) showUsage(cmd *cobra.Command) error {
	text := usageText(cmd, helpColumns(a.Err))
	if !cmd.HasSubCommands() {
		text, _, _ = strings.Cut(text, "\nFlags:\n")
		text += "\nRun " + cmd.CommandPath() + " --help for details.\n"
	}
	fmt.Fprint(a.Err, text)
	return exit.Silent(exit.Usage)
}

// usageText is how a command is called, with examples, subcommands and flags.
func usageText(cmd *cobra.Command, width int) string {
	var b strings.Builder
	b.WriteString("Usage:\n")
	if cmd.Runnable() {
		b.WriteString(show.Wrap("  "+cmd.UseLine(), width, 4) + "\n")
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString("  " + cmd.CommandPath() + " COMMAND\n")
	}
	if cmd.HasExample() {
		b.WriteString("\nExamples:\n" + cmd.Example + "\n")
	}
	b.WriteString(commandTexts(cmd, width))
	if cmd.HasAvailableLocalFlags() {
		b.WriteString("\nFlags:\n" + flagTexts(cmd.LocalFlags(), width))
	}
	if aliases := Aliases(cmd); len(aliases) > 0 {
		var names, texts []string
		for _, alias := range aliases {
			names, texts = append(names, "  "+alias.Typed), append(texts, "same as "+alias.Means)
		}
		b.WriteString("\nAliases:\n" + beside(names, texts, width))
	}
	if cmd.HasAvailableInheritedFlags() {
		b.WriteString("\nGlobal flags:\n" + flagTexts(cmd.InheritedFlags(), width))
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString("\nRun " + cmd.CommandPath() + " COMMAND --help for details.\n")
	}
	return b.String()
}

// commandTexts lists the subcommands by section, with all descriptions in one column.
func commandTexts(group *cobra.Command, width int) string {
	nameWidth := 0
	for _, sub := range group.Commands() {
		if sub.IsAvailableCommand() {
			nameWidth = max(nameWidth, show.Width(sub.Name()))
		}
	}
	var b strings.Builder
	for _, section := range Sections(group) {
		var names, texts []string
		for _, sub := range section.Commands {
			names = append(names, "  "+show.Pad(sub.Name(), nameWidth, false))
			texts = append(texts, sub.Short)
		}
		b.WriteString("\n" + section.Title + ":\n" + beside(names, texts, width))
	}
	return b.String()
}

func flagTexts(flags *pflag.FlagSet, width int) string {
	var names, texts []string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Deprecated != "" {
			return
		}
		value, text := pflag.UnquoteUsage(f)
		name := "      --" + f.Name
		if f.Shorthand != "" {
			name = "  -" + f.Shorthand + ", --" + f.Name
		}
		names, texts = append(names, strings.TrimRight(name+" "+value, " ")), append(texts, text)
	})
	return beside(names, texts, width)
}

// beside puts texts beside names, or below those that are too long.
func beside(names, texts []string, width int) string {
	column := 0
	for _, name := range names {
		if n := show.Width(name); n <= namesWidth {
			column = max(column, n)
		}
	}
	column += show.ColumnGap
	var b strings.Builder
	for i, name := range names {
		begin := show.Pad(name, column, false)
		if show.Width(name) > column-show.ColumnGap {
			b.WriteString(name + "\n")
			begin = strings.Repeat(" ", column)
		}
		b.WriteString(strings.TrimRight(show.Wrap(begin+texts[i], width, column), " ") + "\n")
	}
	return b.String()
}

// reflow fills the lines of paragraphs. Lines that begin with a blank stay as they are.
func reflow(text string, width int) string {
	var b strings.Builder
	var paragraph []string
	end := func() {
		if len(paragraph) > 0 {
			b.WriteString(show.Wrap(strings.Join(paragraph, " "), width, 0) + "\n")
			paragraph = nil
		}
	}
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n ")
		if line != "" && line[0] != ' ' && line[0] != '\t' {
			paragraph = append(paragraph, line)
			continue
		}
		end()
		b.WriteString(line + "\n")
	}
	end()
	return b.String()
}
