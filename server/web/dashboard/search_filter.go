package dashboard

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"
)

// filterTermPattern matches one term of the API's filter syntax.
var filterTermPattern = regexp.MustCompile(`^\s*(?:AND\s+)?([a-z_]+|label\.(?:"(?:[^"\\]|\\.)*"|[^=\s]+))(>=|<=|==|=|<)("(?:[^"\\]|\\.)*"|'[^']*'|\S+)`)

// parseFilterTerms converts a text in the API's filter syntax to the parameters of the task list.
// It returns nil for any other text. The list reports invalid values.
func parseFilterTerms(text string) url.Values {
	q := url.Values{}
	for rest := text; strings.TrimSpace(rest) != ""; {
		m := filterTermPattern.FindStringSubmatch(rest)
		if m == nil {
			return nil
		}
		name, known := filterParamsByTerm[m[1]+strings.TrimRight(m[2], "=")]
		value := unquote(m[3])
		if key, isLabel := strings.CutPrefix(m[1], "label."); isLabel {
			name = "label"
			known = true
			value = formatLabel(unquote(key), value)
		}
		if !known {
			return nil
		}
		if name == "state" {
			value = resolveStateAliases(value)
		}
		q.Add(name, value)
		rest = rest[len(m[0]):]
	}
	return q
}

// filterParamsByTerm translates the terms of the API's filter syntax to the URL parameters of the
// task list. A key is a term's name and operator without "=", such as "id>" for id>=5.
var filterParamsByTerm = map[string]string{
	"state": "state", "queue": "queue", "kind": "kind", "worker": "worker", "batch": "batch", "error": "error", "waits_for": "waits_for", "scheduled_for": "scheduled_for",
	"text": "text", "unique": "unique", "archived": "archived", "since": "since", "until": "until", "time>": "since", "time<": "until", "id>": "first", "id<": "last",
}

// statesByAlias has the names that other task queues use for the states of a task.
var statesByAlias = map[string]string{
	"failed": "DEAD", "completed": "SUCCEEDED", "canceled": "CANCELLED", "active": "RUNNING,STOPPING",
	"pending": "SCHEDULED,READY", "waiting": "SCHEDULED,READY", "queued": "READY",
}

// resolveStateAliases replaces the aliases in a comma-separated list of states.
func resolveStateAliases(list string) string {
	states := strings.Split(list, ",")
	for i, state := range states {
		states[i] = cmp.Or(statesByAlias[strings.ToLower(state)], state)
	}
	return strings.Join(states, ",")
}

// findLabelOrFilter searches for a text in the filter syntax. Such a text can also be a label,
// because a label may have the name of a term, as in kind=invoice. If no task has that label, the
// result is empty, and the text is only a filter.
func (s *searcher) findLabelOrFilter(filter url.Values) []searchGroup {
	labels := searchGroup{Title: "Tasks with this label"}
	if key, value := parseLabel(s.text); len(filter) == 1 && !strings.HasPrefix(key, "label.") {
		labels.Items = s.findLabel(key, value)
	}
	if len(labels.Items) == 0 {
		return nil
	}
	matches := searchGroup{Title: "Tasks that match this filter", Items: s.findTaskList("filter "+s.text, filter)}
	return nonEmptyGroups([]searchGroup{matches, labels})
}
