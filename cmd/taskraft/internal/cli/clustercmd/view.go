package clustercmd

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func printCluster(a *app.App, v *survey.Cluster) error {
	p := a.Printer()
	if !p.IsHumanReadable() && p.Format != show.Name {
		return p.PrintObject(v, v.Leader, nil)
	}
	list := show.NewList(p, "masters", func(m *survey.Master) string { return m.Name }, masterColumns(time.Now()))
	for _, m := range v.Masters {
		if p.Format == show.Name && m.Answer == nil {
			continue
		}
		if err := list.Add(m); err != nil {
			return err
		}
	}
	return list.Close()
}

func masterColumns(now time.Time) []show.Column[*survey.Master] {
	type M = *survey.Master
	// column returns a column whose cell is empty for an unreachable master.
	column := func(head string, drop int, cell func(*taskraftv1.GetStatusResponse) string) show.Column[M] {
		return show.Column[M]{Head: head, Right: true, Drop: drop, Cell: func(m M) string {
			if m.Answer == nil {
				return ""
			}
			return cell(m.Answer)
		}}
	}
	number := func(head string, drop int, get func(*taskraftv1.GetStatusResponse) uint64) show.Column[M] {
		return column(head, drop, func(s *taskraftv1.GetStatusResponse) string { return strconv.FormatUint(get(s), 10) })
	}
	type S = *taskraftv1.GetStatusResponse
	return []show.Column[M]{
		{Head: "NAME", Cell: nameCell},
		{Head: "ROLE", Cell: roleCell, Tint: roleTint},
		number("TERM", 3, S.GetTerm),
		number("APPLIED", 2, S.GetAppliedIndex),
		{Head: "LAG", Right: true, Cell: lagCell},
		column("FSYNC P50", 5, func(s S) string { return show.Duration(s.GetFsyncP50().AsDuration()) }),
		column("P99", 4, func(s S) string { return show.Duration(s.GetFsyncP99().AsDuration()) }),
		number("TASKS", 7, S.GetTasks),
		number("WORKERS", 6, S.GetSessions),
		column("UP", 8, func(s S) string { return phrase.Since(now, s.GetStartTime()) }),
		{Head: "VERSION", Drop: 9, Cell: func(m M) string { return m.Answer.GetVersion() }},
		{Head: "TZDATA", Wide: true, Cell: func(m M) string { return m.Answer.GetTzdataVersion() }},
		{Head: "ADDRESS", Full: true, Drop: 1, Cell: func(m M) string { return m.Address }},
		{Head: "ALARMS", Room: 24, Cell: alarmsCell, Tint: func(M) int { return show.Red }},
	}
}

func nameCell(m *survey.Master) string {
	return cmp.Or(m.Name, "?")
}

func roleCell(m *survey.Master) string {
	switch {
	case m.Answer == nil:
		return "unreachable"
	case m.Answer.GetRole() == "leader" && !m.Answer.GetServing():
		return "leader (starting)"
	}
	return m.Answer.GetRole()
}

func roleTint(m *survey.Master) int {
	switch {
	case m.Answer == nil:
		return show.Red
	case m.Answer.GetServing():
		return show.Green
	}
	return 0
}

func lagCell(m *survey.Master) string {
	if m.Answer == nil {
		return ""
	}
	return strconv.FormatUint(m.Lag, 10)
}

func alarmsCell(m *survey.Master) string {
	if m.Answer == nil {
		return m.Error
	}
	return strings.Join(m.Answer.GetAlarms(), " ")
}
