package rights

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Role is a set of permissions. Each call requires one role, which other roles may include.
type Role string

// The roles.
const (
	// Watch allows seeing everything except payloads, results, output and errors.
	Watch Role = "watch"
	// Read includes Watch, and also allows seeing payloads, results, output and errors.
	Read Role = "read"
	// Operate includes Read, and also allows cancelling, retrying, pausing and deleting.
	Operate Role = "operate"
	// Submit allows submitting tasks and schedules.
	Submit Role = "submit"
	// Command includes Submit, and also allows submitting tasks that run a program.
	Command Role = "command"
	// Work allows getting tasks and reporting on them.
	Work Role = "work"
	// Signal allows sending signals, even in a queue that does not allow submitters or operators to
	// send them.
	Signal Role = "signal"
	// Backup allows saving backups, which hold the tasks of all queues.
	Backup Role = "backup"
	// Admin allows everything, including changes to membership, backups and tokens.
	Admin Role = "admin"
)

// impliedRoles lists the roles that each role includes, itself among them.
var impliedRoles = map[Role][]Role{
	Watch:   {Watch},
	Read:    {Watch, Read},
	Operate: {Watch, Read, Operate},
	Submit:  {Submit},
	Command: {Submit, Command},
	Work:    {Work},
	Signal:  {Signal},
	Backup:  {Backup},
	Admin:   {Watch, Read, Operate, Submit, Command, Work, Signal, Backup, Admin},
}

const (
	// allQueues is the pattern that matches every queue.
	allQueues = "*"
	// maxPatternsPerRole limits the queue names and patterns that one role may list.
	maxPatternsPerRole = 64
	maxPatternBytes    = 64 // the maximum length of a queue pattern, which is the same as for a queue's name
)

// Grant gives a role in a set of queues.
type Grant struct {
	Role   Role
	Queues []string // queue names, and prefixes that end in "*"; sorted
}

// Rights are all grants of a token, sorted by role.
type Rights []Grant

// Parse parses grants of the form ROLE[:QUEUE,…]. A role without queues applies to all queues.
func Parse(grants []string) (Rights, error) {
	if len(grants) == 0 {
		return nil, errors.New("no rights: say what it may do, such as submit:mail")
	}
	var all []Grant
	for _, g := range grants {
		name, list, limited := strings.Cut(g, ":")
		role := Role(strings.TrimSpace(name))
		if impliedRoles[role] == nil {
			return nil, fmt.Errorf("%q is no role: want watch, read, operate, submit, command, work, signal, backup or admin", name)
		}
		queues := []string{allQueues}
		if limited {
			queues = strings.Split(list, ",")
		}
		for i, q := range queues {
			queues[i] = strings.TrimSpace(q)
			if err := checkPattern(queues[i]); err != nil {
				return nil, fmt.Errorf("%s: %w", g, err)
			}
		}
		if role == Admin && !slices.Equal(queues, []string{allQueues}) {
			return nil, fmt.Errorf("%s: the role admin cannot be limited to queues: want admin, or operate:%s", g, list)
		}
		if role == Backup && !slices.Equal(queues, []string{allQueues}) {
			return nil, fmt.Errorf("%s: a backup holds all queues: want backup", g)
		}
		all = append(all, Grant{role, queues})
	}
	out := Union(all)
	for _, g := range out {
		if len(g.Queues) > maxPatternsPerRole {
			return nil, fmt.Errorf("%s: %d queues, at most %d may be named: a name that ends in * stands for many", g.Role, len(g.Queues), maxPatternsPerRole)
		}
	}
	return out, nil
}

// Union merges grants, so that each role has one grant. The result may name more queues than Parse
// accepts.
func Union(grants []Grant) Rights {
	byRole := make(map[Role][]string)
	for _, g := range grants {
		byRole[g.Role] = append(byRole[g.Role], g.Queues...)
	}
	var out Rights
	for role, queues := range byRole {
		slices.Sort(queues)
		queues = slices.Compact(queues)
		if slices.Contains(queues, allQueues) {
			queues = []string{allQueues}
		}
		out = append(out, Grant{role, queues})
	}
	slices.SortFunc(out, func(a, b Grant) int { return strings.Compare(string(a.Role), string(b.Role)) })
	return out
}

func checkPattern(p string) error {
	name, _ := strings.CutSuffix(p, "*")
	switch {
	case p == "":
		return errors.New("the name of a queue is missing after the colon or a comma")
	case len(p) > maxPatternBytes:
		return fmt.Errorf("the name of a queue has at most %d bytes", maxPatternBytes)
	case strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_.-") != "":
		return fmt.Errorf("%q names no queue: want small letters, digits, _ . - and perhaps a * at the end", p)
	}
	return nil
}

// Strings returns the grants in the form that Parse accepts. Equal rights have equal strings.
func (r Rights) Strings() []string {
	out := make([]string, len(r))
	for i, g := range r {
		out[i] = string(g.Role)
		if !slices.Equal(g.Queues, []string{allQueues}) {
			out[i] += ":" + strings.Join(g.Queues, ",")
		}
	}
	return out
}

// May reports whether the rights include a role in a queue.
func (r Rights) May(required Role, queue string) bool {
	return slices.ContainsFunc(r, func(g Grant) bool {
		return slices.Contains(impliedRoles[g.Role], required) && slices.ContainsFunc(g.Queues, func(p string) bool { return matchesPattern(p, queue) })
	})
}

// Everywhere reports whether the rights include a role in every queue, including queues that do not
// exist yet.
func (r Rights) Everywhere(required Role) bool {
	return slices.ContainsFunc(r, func(g Grant) bool {
		return slices.Contains(impliedRoles[g.Role], required) && slices.Contains(g.Queues, allQueues)
	})
}

// Somewhere reports whether the rights include the required role in at least one queue.
func (r Rights) Somewhere(required Role) bool {
	return slices.ContainsFunc(r, func(g Grant) bool { return slices.Contains(impliedRoles[g.Role], required) })
}

// Covers reports whether the rights grant at least one role in a queue. The role Backup does not
// count.
func (r Rights) Covers(queue string) bool {
	return slices.ContainsFunc([]Role{Watch, Submit, Command, Work, Signal}, func(role Role) bool { return r.May(role, queue) })
}

func matchesPattern(pattern, queue string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return strings.HasPrefix(queue, prefix)
	}
	return pattern == queue
}
