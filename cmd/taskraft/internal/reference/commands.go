package main

import (
	"maps"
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
	common := slices.Concat(connectionFlags(), recurringFlags())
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
		blocks = append(blocks, commandFlags(cmd, common)...)
		if cmd.HasExample() {
			blocks = append(blocks, "Examples:", fenced("sh", cmd.Example))
		}
	}
	return strings.Join(blocks, "\n\n")
}

// connectionFlagNames is the run of flags that cli.tmpl and scripts/compat.sh call the connection flags.
const connectionFlagNames = "`--masters`, `--cluster-key-file`, `--token-file`, `--ca-file`, `--call-timeout`, `--clusters`, `--cluster`"

// commandFlags describes a command's own flags in a table. Its common flags and its aliases are listed
// by name only. scripts/compat.sh reads all three, to find the spellings that a release supports.
func commandFlags(cmd *cobra.Command, common []*pflag.Flag) (blocks []string) {
	var own []*pflag.Flag
	var shared, aliases []string
	for _, f := range visibleFlags(cmd.LocalFlags()) {
		if !slices.ContainsFunc(common, func(other *pflag.Flag) bool { return isSameFlag(f, other) }) {
			own = append(own, f)
		} else if f.Shorthand != "" {
			shared = append(shared, code("-"+f.Shorthand)+"/"+code("--"+f.Name))
		} else {
			shared = append(shared, code("--"+f.Name))
		}
	}
	for _, alias := range app.FlagAliases(cmd) {
		aliases = append(aliases, strings.ReplaceAll(code(alias.Typed), ", ", "`, `"))
	}
	if len(own) > 0 {
		blocks = append(blocks, flagTable(own))
	}
	if len(shared) > 0 {
		names := strings.Replace(strings.Join(shared, ", "), connectionFlagNames, "the connection flags", 1)
		blocks = append(blocks, link("Common flags", "Common flags")+": "+names+".")
	}
	if len(aliases) > 0 {
		blocks = append(blocks, link("Aliases", "Aliases")+": "+strings.Join(aliases, ", ")+".")
	}
	return blocks
}

func isSameFlag(a, b *pflag.Flag) bool {
	return a.Name == b.Name && a.Shorthand == b.Shorthand && a.Usage == b.Usage
}

// connectionFlags returns the flags that all client commands share. It takes them from `queue list`,
// which has no flags of its own.
func connectionFlags() []*pflag.Flag {
	cmd, _, _ := cli.Commands("").Find([]string{"queue", "list"})
	return visibleFlags(cmd.LocalFlags())
}

// recurringFlags returns the other flags that several commands describe in the same words, sorted by
// name. If a name has several such meanings, only the most frequent meaning is returned.
func recurringFlags() (recurring []*pflag.Flag) {
	byName := map[string][]*pflag.Flag{}
	for _, cmd := range allCommands() {
		for _, f := range visibleFlags(cmd.LocalFlags()) {
			byName[f.Name] = append(byName[f.Name], f)
		}
	}
	for _, f := range connectionFlags() {
		delete(byName, f.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		uses := func(f *pflag.Flag) (n int) {
			for _, other := range byName[name] {
				if isSameFlag(f, other) {
					n++
				}
			}
			return n
		}
		commonest := slices.MaxFunc(byName[name], func(a, b *pflag.Flag) int { return uses(a) - uses(b) })
		if uses(commonest) > 1 {
			recurring = append(recurring, commonest)
		}
	}
	return recurring
}

func clientFlags() string { return flagTable(connectionFlags()) }

func recurringFlagTable() string { return flagTable(recurringFlags()) }

func globalFlags() string { return flagTable(visibleFlags(cli.Commands("").PersistentFlags())) }

func visibleFlags(flags *pflag.FlagSet) (out []*pflag.Flag) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Deprecated == "" {
			out = append(out, f)
		}
	})
	return out
}

func flagTable(flags []*pflag.Flag) string {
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
