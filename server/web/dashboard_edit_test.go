package web_test

import (
	"encoding/base64"
	"html"
	"maps"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var (
	inputFieldPattern = regexp.MustCompile(`<input[^>]* name="(\w+)" value="([^"]*)"`)
	textAreaPattern   = regexp.MustCompile(`<textarea[^>]* name="(\w+)"[^>]*>\n?([^<]*)</textarea>`)
)

// uneditedForm returns the values that a browser submits for a page's form if the user changes
// nothing.
func uneditedForm(page string) url.Values {
	form := url.Values{}
	for _, f := range inputFieldPattern.FindAllStringSubmatch(mainElement(page), -1) {
		form.Set(f[1], strings.NewReplacer("\r", "", "\n", "").Replace(html.UnescapeString(f[2])))
	}
	for _, f := range textAreaPattern.FindAllStringSubmatch(mainElement(page), -1) {
		form.Set(f[1], strings.NewReplacer("\r\n", "\r\n", "\r", "\r\n", "\n", "\r\n").Replace(html.UnescapeString(f[2])))
	}
	return form
}

func TestScheduleEditChangesOnlyEditedFields(t *testing.T) {
	m := startMaster(t)
	const (
		script = `"argv": ["sh", "-c", "echo one # step 1\necho two"]`
		rich   = `"kind": "command", "payload": {"argv":["a"],"dir":"/srv","env":{"A":"<b>"},"stdin":"x\ny"}`
		binary = `"kind": "k", "payload": "AP8=", "content_type": "image/png"`
		csv    = `"kind": "k", "text": "\na,b\n", "content_type": "text/csv"`
	)
	for _, tt := range []struct {
		name, task, field, value string
		changes                  map[string]any
	}{
		{"script", script, "time_zone", "", nil},
		{"script-edited", script, "cmd", "sh -c 'a\r\nb'", map[string]any{"payload": `{"argv":["sh","-c","a\nb"]}`}},
		{"carriage-return", `"argv": ["printf", "a\r\nb\r"]`, "queue", "other", map[string]any{"queue": "other"}},
		{"environment", rich, "queue", "other", map[string]any{"queue": "other"}},
		{"environment-edited", rich, "cmd", "b c", map[string]any{"payload": `{"argv":["b","c"],"dir":"/srv","env":{"A":"<b>"},"stdin":"x\ny"}`}},
		{"binary", binary, "kind", "other", map[string]any{"kind": "other"}},
		{"windows-text", `"kind": "k", "text": "a\r\nb"`, "queue", "other", map[string]any{"queue": "other"}},
		{"csv", csv, "queue", "other", map[string]any{"queue": "other"}},
		{"csv-edited", csv, "payload", "c\r\nd", map[string]any{"payload": "c\nd"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := &testMaster{t: t, addr: m.addr}
			stored := func() map[string]any {
				task := m.wantStatus(200, "GET", "/v1/schedules/"+tt.name, "").body["spec"].(map[string]any)["task"].(map[string]any)
				text, _ := task["payload"].(string)
				payload, err := base64.StdEncoding.DecodeString(text)
				if err != nil {
					t.Fatal(err)
				}
				task["payload"] = string(payload)
				return task
			}
			m.wantStatus(201, "POST", "/v1/schedules", `{"name": "`+tt.name+`", "spec": {"cron": "@yearly", "task": {"queue": "q", `+tt.task+`}}}`)
			want := stored()
			form := uneditedForm(m.mustGetPage("/ui/schedule?name=" + tt.name))
			maps.Copy(want, tt.changes)
			maps.Copy(form, url.Values{tt.field: {tt.value}, "overlap": {"OVERLAP_SKIP"}, "misfire": {"MISFIRE_LAST"}, "do": {"save"}})
			_, page := m.visit("/ui/schedule", form)
			mustContain(t, "the list", page, `id="s-`+tt.name+`"`)
			if diff := cmp.Diff(want, stored()); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
	form := uneditedForm(m.mustGetPage("/ui/schedule?name=carriage-return"))
	maps.Copy(form, url.Values{"cmd": {form.Get("cmd") + " more"}, "do": {"save"}})
	_, page := m.visit("/ui/schedule", form)
	mustContain(t, "an edit that would lose a character", page, `id="wrong-cmd"`, "carriage return")
}

func TestSubmitFormKeepsMultiLineCommand(t *testing.T) {
	m := startMaster(t)
	_, page := m.visit("/ui/submit", url.Values{"cmd": {"sh -c 'a\r\nb'"}, "delay": {"soon"}})
	form := uneditedForm(page) // the form is shown again because the delay is invalid
	form.Del("delay")
	m.visit("/ui/submit", form)
	if got, want := m.storedSpec("1")["payload"], `{"argv":["sh","-c","a\nb"]}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
