package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
)

// form holds a user's input and its validation errors, so that a page can show both again.
type form struct {
	url.Values
	Wrong map[string]string // errors by field name
	Why   string            // an error that belongs to no field

	posted           string // the fields as they were posted, encoded
	isRepeat         bool   // the form had taken effect before this submission
	staleAt          uint64 // the log index at which the form's target was found to have changed, or 0
	IsOutcomeUnknown bool   // the form may have taken effect, but no master has confirmed that
}

// formField is one field of a form, for a template.
type formField struct{ Name, Value, Wrong string }

// Rows returns the height of a text area that shows the value.
func (f formField) Rows() int { return min(strings.Count(f.Value, "\n")+1, 12) }

// Field returns the value and the error of a field.
func (f *form) Field(name string) formField { return formField{name, f.Get(name), f.Wrong[name]} }

// Still disables automatic refresh, which would discard the user's input.
func (f *form) Still() bool { return true }

// Bad reports whether the form has any error.
func (f *form) Bad() bool { return f.Why != "" || len(f.Wrong) > 0 }

func (f *form) setError(name, message string) {
	if f.Wrong == nil {
		f.Wrong = make(map[string]string)
	}
	if f.Wrong[name] == "" {
		f.Wrong[name] = message
	}
}

// trimmed returns a field's value without surrounding white space. It records an error if the value
// is not valid UTF-8.
func (f *form) trimmed(name string) string {
	v := strings.TrimSpace(f.Get(name))
	if !utf8.ValidString(v) {
		f.setError(name, "This is not valid UTF-8.")
	}
	return v
}

// Text returns the value of a multi-line field. It converts the CRLF line breaks that browsers
// send.
func (f *form) Text(name string) string { return strings.ReplaceAll(f.Get(name), "\r\n", "\n") }

// setAPIError attaches the field violations in a failed API response to the form's fields. Any
// other error goes into Why.
func (f *form) setAPIError(resp *httprecord.Response) {
	var p struct {
		Detail string
		Fields []struct{ Field, Description string }
	}
	if json.Unmarshal(resp.Body.Bytes(), &p) != nil || len(p.Fields) == 0 {
		f.Why = apiErrorText(resp.Status, resp.Body.Bytes())
		if f.IsOutcomeUnknown {
			f.Why = "The masters have not confirmed this: " + f.Why + ". You can safely send the form again unchanged, because it takes effect only once."
		}
		return
	}
	for _, x := range p.Fields {
		name := x.Field[strings.LastIndexByte(x.Field, '.')+1:]
		if _, inForm := f.Values[name]; inForm {
			f.setError(name, capitalize(x.Description))
		} else {
			f.Why = apiErrorText(resp.Status, resp.Body.Bytes())
		}
	}
}

// redisplayForm renders a posted form again, with its errors or its preview.
func (h *Handler) redisplayForm(w http.ResponseWriter, r *http.Request, status int, page, title string, data any) {
	v := h.newPageView(r, page, title)
	v.Data = data
	h.render(w, status, v)
}

// parsePostedForm parses a form of at most maxBytes. On failure it responds with an error page and
// returns false.
func (h *Handler) parsePostedForm(w http.ResponseWriter, r *http.Request, maxBytes int64) (*form, bool) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBytes)
	if err := r.ParseForm(); err != nil {
		h.showError(w, r, http.StatusBadRequest, "Invalid form data: "+err.Error())
		return nil, false
	}
	return &form{Values: r.PostForm, posted: r.PostForm.Encode()}, true
}
