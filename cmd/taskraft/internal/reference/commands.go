package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// allCommands returns every command below the root, each group before its members.
func allCommands() []*cobra.Command {
	var out []*cobra.Command
	var walk func(*cobra.Command)
	walk = func(group *cobra.Command) {
		for _, cmd := range group.Commands() {
			if cmd.IsAvailableCommand() {
				out = append(out, cmd)
				walk(cmd)
			}
		}
	}
	walk(cli.Commands(""))
	return out
}

func commandIndex() string {
	var blocks []string
	for _, section := range app.Sections(cli.Commands("")) {
		blocks = append(blocks, "### "+section.Title, commandTable(section.Commands))
	}
	return strings.Join(blocks, "\n\n")
}

func commandTable(commands []*cobra.Command) string {
	t := newTable("Command", "Description")
	for _, cmd := range commands {
		if cmd.IsAvailableCommand() {
			t.addRow(link(code(cmd.CommandPath()), cmd.CommandPath()), sentence(cmd.Short))
		}
	}
	return t.String()
}

// renderCommands returns a section for each command.
func renderCommands() string {
	var blocks []string
	for _, cmd := range allCommands() {
		blocks = append(blocks, strings.Repeat("#", len(strings.Fields(cmd.CommandPath())))+" "+cmd.CommandPath())
		if cmd.Long != "" {
			blocks = append(blocks, paragraphs(cmd.Long))
		} else {
			blocks = append(blocks, sentence(cmd.Short))
		}
		if cmd.HasSubCommands() {
			blocks = append(blocks, commandTable(cmd.Commands()))
			continue
		}
		blocks = append(blocks, fenced("text", cmd.UseLine()))
		blocks = append(blocks, commandFlags(cmd)...)
		if cmd.HasExample() {
			blocks = append(blocks, "Examples:", fenced("sh", cmd.Example))
		}
	}
	return strings.Join(blocks, "\n\n")
}

// commandFlags describes a command's own flags in a table. The flags that many commands share are
// listed by name only.
func commandFlags(cmd *cobra.Command) (blocks []string) {
	var own []*pflag.Flag
	var shared []string
	for _, f := range visibleFlags(cmd.LocalFlags()) {
		if slices.ContainsFunc(sharedFlags(cmd.Root()), func(s *pflag.Flag) bool { return s.Name == f.Name && s.Usage == f.Usage }) {
			shared = append(shared, code("--"+f.Name))
		} else {
			own = append(own, f)
		}
	}
	if len(own) > 0 {
		blocks = append(blocks, flagTable(own, app.FlagAliases(cmd)...))
	}
	if len(shared) > 0 {
		blocks = append(blocks, link("Common flags", "Common flags")+": "+strings.Join(shared, ", ")+".")
	}
	return blocks
}

// sharedFlags returns the flags that all client commands share. It takes them from `queue list`,
// which has no flags of its own.
func sharedFlags(root *cobra.Command) []*pflag.Flag {
	cmd, _, _ := root.Find([]string{"queue", "list"})
	return visibleFlags(cmd.LocalFlags())
}

func clientFlags() string { return flagTable(sharedFlags(cli.Commands(""))) }

func globalFlags() string { return flagTable(visibleFlags(cli.Commands("").PersistentFlags())) }

func visibleFlags(flags *pflag.FlagSet) (out []*pflag.Flag) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Deprecated == "" {
			out = append(out, f)
		}
	})
	return out
}

// flagTable lists flags, and then their aliases. scripts/compat.sh reads the table to find the
// spellings that a release supports.
func flagTable(flags []*pflag.Flag, aliases ...app.Alias) string {
	t := newTable("Flag", "Description")
	for _, f := range flags {
		value, usage := pflag.UnquoteUsage(f)
		name := code(strings.TrimSpace("--" + f.Name + " " + value))
		if f.Shorthand != "" {
			name = code("-"+f.Shorthand) + ", " + name
		}
		usage, variable, ok := strings.Cut(usage, " [TASKRAFT_")
		usage = sentence(usage)
		if ok {
			usage += " Environment variable: " + code("TASKRAFT_"+strings.TrimSuffix(variable, "]")) + "."
		}
		t.addRow(name, usage)
	}
	for _, alias := range aliases {
		t.addRow(strings.ReplaceAll(code(alias.Typed), ", ", "`, `"), "Same as "+aliasTarget(alias)+".")
	}
	return t.String()
}

func aliasTable() string {
	var all []app.Alias
	for _, cmd := range append(allCommands(), cli.Commands("")) {
		all = append(all, app.Aliases(cmd)...)
	}
	slices.SortFunc(all, func(a, b app.Alias) int { return strings.Compare(a.Typed+" "+a.Means, b.Typed+" "+b.Means) })
	t := newTable("You can type", "Same as")
	for _, alias := range slices.Compact(all) {
		t.addRow(code(alias.Typed), aliasTarget(alias))
	}
	return t.String()
}

func aliasTarget(alias app.Alias) string {
	target, note, hasNote := strings.Cut(alias.Means, " (")
	if hasNote {
		return code(target) + " (" + prose(note)
	}
	return code(target)
}

// settingsTable lists the settings of one section: "master" or "worker", which are top-level keys
// of the configuration file, or "general" for all other settings.
func settingsTable(section string) string {
	t := newTable("Key", "Flag", "Environment variable", "Default", "Description")
	for _, r := range cli.Settings() {
		if settingSection(r) == section {
			t.addRow(code(r.Path), code(strings.TrimSpace("--"+r.Flag+" "+r.Arg)), code(r.Env), code(r.Default), sentence(r.Doc))
		}
	}
	return t.String()
}

func settingSection(r *settings.Row) string {
	if section, _, _ := strings.Cut(r.Path, "."); section == "master" || section == "worker" {
		return section
	}
	return "general"
}
