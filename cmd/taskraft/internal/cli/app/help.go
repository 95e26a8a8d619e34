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
	// HelpWidth is the maximum width of help text, because longer lines are hard to read.
	HelpWidth = 80
	// maxNameWidth is the maximum width of the column for the names of flags and commands. The
	// description of a longer name starts on the next line.
	maxNameWidth = 28
)

// InstallHelp replaces cobra's help and usage output for root and all commands below it.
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

// helpColumns returns the width of the terminal, up to HelpWidth.
func helpColumns(w io.Writer) int {
	if columns := show.TerminalWidth(w); columns > 0 {
		return min(columns, HelpWidth)
	}
	return HelpWidth
}

// showUsage prints the usage of a command that was run with nothing to do, and returns a silent
// usage error. For a command without subcommands it omits the flags, which could fill more than a
// screen.
func (a *App) showUsage(cmd *cobra.Command) error {
	text := usageText(cmd, helpColumns(a.Err))
	if !cmd.HasSubCommands() {
		text, _, _ = strings.Cut(text, "\nFlags:\n")
		text += "\nRun " + cmd.CommandPath() + " --help for details.\n"
	}
	fmt.Fprint(a.Err, text)
	return exit.Silent(exit.Usage)
}

// usageText formats a command's usage line, examples, subcommands, flags and aliases.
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
	b.WriteString(formatCommands(cmd, width))
	if cmd.HasAvailableLocalFlags() {
		b.WriteString("\nFlags:\n" + formatFlags(cmd.LocalFlags(), width))
	}
	if aliases := Aliases(cmd); len(aliases) > 0 {
		var names, texts []string
		for _, alias := range aliases {
			names = append(names, "  "+alias.Typed)
			texts = append(texts, "same as "+alias.Means)
		}
		b.WriteString("\nAliases:\n" + formatTwoColumns(names, texts, width))
	}
	if cmd.HasAvailableInheritedFlags() {
		b.WriteString("\nGlobal flags:\n" + formatFlags(cmd.InheritedFlags(), width))
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString("\nRun " + cmd.CommandPath() + " COMMAND --help for details.\n")
	}
	return b.String()
}

// formatCommands lists the subcommands by section, with all descriptions in one column.
func formatCommands(group *cobra.Command, width int) string {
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
		b.WriteString("\n" + section.Title + ":\n" + formatTwoColumns(names, texts, width))
	}
	return b.String()
}

func formatFlags(flags *pflag.FlagSet, width int) string {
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
		names = append(names, strings.TrimRight(name+" "+value, " "))
		texts = append(texts, text)
	})
	return formatTwoColumns(names, texts, width)
}

// formatTwoColumns puts each text to the right of its name, or below the name if that is too long.
func formatTwoColumns(names, texts []string, width int) string {
	column := 0
	for _, name := range names {
		if n := show.Width(name); n <= maxNameWidth {
			column = max(column, n)
		}
	}
	column += show.ColumnGap
	var b strings.Builder
	for i, name := range names {
		prefix := show.Pad(name, column, false)
		if show.Width(name) > column-show.ColumnGap {
			b.WriteString(name + "\n")
			prefix = strings.Repeat(" ", column)
		}
		b.WriteString(strings.TrimRight(show.Wrap(prefix+texts[i], width, column), " ") + "\n")
	}
	return b.String()
}

// reflow wraps paragraphs to the given width. Indented lines stay as they are.
func reflow(text string, width int) string {
	var b strings.Builder
	var paragraph []string
	flush := func() {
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
		flush()
		b.WriteString(line + "\n")
	}
	flush()
	return b.String()
}
