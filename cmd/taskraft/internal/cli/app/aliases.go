package app

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// Aliases are expanded before the command line is parsed, so the commands know only their own
// names. A real command or flag always wins over an alias. A spelling that is ambiguous, or that
// already means something else, is not an alias: corrections.go answers it with the command to use.

// anyGroup, as the group of a commandAlias, matches every group that has the target command.
const anyGroup = "*"

// commandAlias declares aliases for the target command within a group. names is separated by
// spaces.
type commandAlias struct{ group, names, target string }

var commandAliases = []commandAlias{
	{"taskraft", "ls list", "task list"},
	{"taskraft", "logs", "task logs"},
	{"taskraft", "status", "cluster status"},
	{"taskraft", "health", "cluster health"},
	{"taskraft", "enqueue", "submit"},
	{"taskraft", "server", "master"},
	{"taskraft", "dashboard", "ui"},
	{"taskraft", "dlq", "dead"},
	{"taskraft", "tasks jobs", "task"},
	{"taskraft", "queues", "queue"},
	{"taskraft", "workers", "worker"},
	{"taskraft", "batches", "batch"},
	{"taskraft", "tokens", "token"},
	{"taskraft", "schedules cron", "schedule"},
	{"task", "status", "get"},
	{"worker", "start", "run"},
	{"token", "revoke", "remove"},
	{"token", "rotate", "renew"},
	{"cluster", "ls list", "members"},
	{anyGroup, "ls", "list"},
	{anyGroup, "show describe", "get"},
	{anyGroup, "add", "create"},
	{anyGroup, "rm remove", "delete"},
	{anyGroup, "rm delete", "remove"},
}

// flagAlias declares aliases for the target flag, in every command that has that flag. names is
// separated by spaces.
type flagAlias struct {
	names, target string
	// convert translates the alias's value into a value of the target flag. It is nil if the value
	// is passed on unchanged. If it is set, the field note explains the translation in the help.
	convert func(string) string
	note    string
}

var flagAliases = []flagAlias{
	{names: "--retries --max-retries", target: "--max-attempts", convert: plusOne, note: "N retries are N+1 attempts"},
	{names: "--concurrency -j", target: "--slots"},
	{names: "--concurrency", target: "--max-running"},
	{names: "--concurrency --max-running --max-procs -P", target: "--jobs"},
	{names: "--arg-file", target: "--each-line"},
	{names: "--array", target: "--range"},
	{names: "--workdir --wd --chdir", target: "--dir"},
	{names: "--lb --linebuffer", target: "--line-buffer"},
	{names: "--bf", target: "--basefile"},
	{names: "--tf", target: "--transferfile"},
	{names: "--dryrun", target: "--dry-run"},
	{names: "--rate-limit", target: "--rate"},
	{names: "--idempotency-key", target: "--request-id"},
	{names: "--unique-key", target: "--unique"},
	{names: "--depends-on", target: "--after"},
	{names: "--role", target: "--may"},
	{names: "--status", target: "--state"},
	{names: "--error", target: "--group"},
	{names: "--expires-in --for", target: "--expires"},
	{names: "--expires", target: "--expires-in"},
	{names: "--backup-store", target: "--store"},
	{names: "--n", target: "--count"},
	{names: "--at", target: "--index"},
	{names: "--batch", target: "--batch-size"},
	{names: "--payload", target: "--payload-size"},
	{names: "--every", target: "--cron", convert: func(d string) string { return "@every " + d }, note: "5m becomes '@every 5m'"},
	{names: "--timezone", target: "--time-zone"},
	{names: "-q", target: "--queue"},
	{names: "-v", target: "--version"},
}

// valueAlias declares other spellings for one of a flag's comma-separated values, so that
// "--state failed" means "--state dead". names lists the case-insensitive spellings, separated by
// spaces, and target replaces them.
type valueAlias struct{ flag, names, target string }

var valueAliases = []valueAlias{
	{"--state", "failed", "dead"},
	{"--state", "pending queued waiting", "scheduled,ready"},
	{"--state", "active", "running"},
	{"--state", "completed", "succeeded"},
	{"--state", "canceled", "cancelled"},
}

// plusOne increments a decimal count. It returns any other text unchanged, for the flag to reject.
func plusOne(s string) string {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		return strconv.FormatUint(n+1, 10)
	}
	return s
}

// HasWord reports whether a space-separated list contains word.
func HasWord(names, word string) bool { return slices.Contains(strings.Fields(names), word) }

// subcommand follows path down from cmd. It returns nil if there is no such command.
func subcommand(cmd *cobra.Command, path ...string) *cobra.Command {
	for _, name := range path {
		i := slices.IndexFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == name })
		if i < 0 {
			return nil
		}
		cmd = cmd.Commands()[i]
	}
	return cmd
}

// resolveCommand returns the path, relative to group, of the subcommand that has the given name or
// alias. For example, "ls" at the root yields "task", "list". It returns nil if the name is
// unknown.
func resolveCommand(group *cobra.Command, name string) []string {
	if subcommand(group, name) != nil {
		return []string{name}
	}
	for _, alias := range commandAliases {
		target := strings.Fields(alias.target)
		if (alias.group == anyGroup || alias.group == group.Name()) && HasWord(alias.names, name) && subcommand(group, target...) != nil {
			return target
		}
	}
	return nil
}

// resolveFlag looks up name among the flag aliases that apply to cmd. It returns nil if name is a
// real flag of cmd, or is unknown.
func resolveFlag(cmd *cobra.Command, name string) *flagAlias {
	for i, alias := range flagAliases {
		if HasWord(alias.names, name) && FindFlag(cmd, name) == nil && FindFlag(cmd, alias.target) != nil {
			return &flagAliases[i]
		}
	}
	return nil
}

// ExpandAliases replaces the aliases in a command line. Words after -- are never changed.
func ExpandAliases(root *cobra.Command, args []string) []string {
	if len(args) > 1 && args[0] == "help" {
		_, topic := expandCommand(root, args[1:])
		return append([]string{"help"}, topic...)
	}
	if last := len(args) - 1; last > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		// The last word is still being typed.
		return slices.Concat(args[:1], expandFlags(expandCommand(root, args[1:last])), args[last:])
	}
	if len(args) > 0 && subcommand(root, args[0]) == nil && (len(args) == 1 || (IsFlag(args[1]) && !HasWord("-h --help", args[1]))) {
		// A group's alias without a verb implies "list", as in `taskraft queues`.
		if group := subcommand(root, resolveCommand(root, args[0])...); group != root && subcommand(group, "list") != nil {
			if cmd, _ := expandCommand(root, args); cmd == group {
				args = slices.Insert(slices.Clone(args), 1, "list")
			}
		}
	}
	cmd, args := expandCommand(root, args)
	if isRun(cmd) {
		args = insertDashesBeforeCommand(cmd, args)
	}
	return expandFlags(cmd, args)
}

// expandCommand finds the command that args select, and returns it with a copy of args in which
// command aliases are expanded. Like cobra, it assumes that an unknown flag before the command
// takes a value.
func expandCommand(cmd *cobra.Command, args []string) (*cobra.Command, []string) {
	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--" && cmd.HasSubCommands(); i++ {
		if word := args[i]; IsFlag(word) {
			if f := FindFlag(cmd, word); !strings.Contains(word, "=") && (f == nil || f.NoOptDefVal == "") {
				i++
			}
			continue
		}
		target := resolveCommand(cmd, args[i])
		if target == nil {
			break
		}
		cmd = subcommand(cmd, target...)
		args = slices.Replace(args, i, i+1, target...)
		i += len(target) - 1
	}
	return cmd, args
}

// expandFlags replaces the aliases of flags and values in place.
func expandFlags(cmd *cobra.Command, args []string) []string {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if !IsFlag(args[i]) {
			continue
		}
		name, value, inline := strings.Cut(args[i], "=")
		alias := resolveFlag(cmd, name)
		if alias != nil {
			name = alias.target
		}
		convert := func(value string) string {
			if alias != nil && alias.convert != nil {
				value = alias.convert(value)
			}
			return expandValues(name, value)
		}
		if inline {
			args[i] = name + "=" + convert(value)
			continue
		}
		args[i] = name
		if f := FindFlag(cmd, name); f != nil && f.NoOptDefVal == "" && i+1 < len(args) {
			i++
			args[i] = convert(args[i])
		}
	}
	return args
}

func expandValues(flag, list string) string {
	values := strings.Split(list, ",")
	for i, value := range values {
		for _, alias := range valueAliases {
			if alias.flag == flag && HasWord(alias.names, strings.ToLower(strings.TrimSpace(value))) {
				values[i] = alias.target
			}
		}
	}
	return strings.Join(values, ",")
}

// Alias is another way to write a command, a flag or a value.
type Alias struct{ Typed, Means string }

// Aliases lists the aliases of a command and of its flags and values, for its help and manual.
func Aliases(cmd *cobra.Command) []Alias {
	var out []Alias
	for group := cmd.Parent(); group != nil; group = group.Parent() {
		for _, alias := range commandAliases {
			for name := range strings.FieldsSeq(alias.names) {
				a := Alias{group.CommandPath() + " " + name, cmd.CommandPath()}
				if subcommand(group, resolveCommand(group, name)...) == cmd && subcommand(group, name) == nil && !slices.Contains(out, a) {
					out = append(out, a)
				}
			}
		}
	}
	out = append(out, FlagAliases(cmd)...)
	for _, alias := range valueAliases {
		if FindFlag(cmd, alias.flag) != nil {
			out = append(out, Alias{alias.flag + " " + strings.ReplaceAll(alias.names, " ", "|"), alias.flag + " " + alias.target})
		}
	}
	return out
}

// FlagAliases lists the aliases of a command's flags. Each Alias.Typed holds all aliases of one
// flag, separated by ", ".
func FlagAliases(cmd *cobra.Command) []Alias {
	var out []Alias
	for i, alias := range flagAliases {
		names := slices.DeleteFunc(strings.Fields(alias.names), func(name string) bool { return resolveFlag(cmd, name) != &flagAliases[i] })
		if alias.note != "" {
			alias.target += " (" + alias.note + ")"
		}
		if len(names) > 0 {
			out = append(out, Alias{strings.Join(names, ", "), alias.target})
		}
	}
	return out
}

// DeclaredAliases returns every alias of a command, flag or value, whether or not a command has its target.
func DeclaredAliases() (all []Alias) {
	add := func(names, target string) {
		for name := range strings.FieldsSeq(names) {
			all = append(all, Alias{name, target})
		}
	}
	for _, a := range commandAliases {
		add(a.names, a.target)
	}
	for _, a := range flagAliases {
		add(a.names, a.target)
	}
	for _, a := range valueAliases {
		add(a.names, a.target)
	}
	return all
}
