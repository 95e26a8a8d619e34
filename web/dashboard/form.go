package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
)

// form is what somebody has typed, and what is wrong with it: a page shows both again.
type form struct {
	url.Values
	Wrong map[string]string // by field
	Why   string            // what is wrong with none of the fields
}

// formField is one field of a form for a template.
type formField struct{ Name, Value, Wrong string }

// Rows is the height of a text area that shows the value.
func (f formField) Rows() int { return min(strings.Count(f.Value, "\n")+1, 12) }

// Field returns a field with what is wrong with it.
func (f *form) Field(name string) formField { return formField{name, f.Get(name), f.Wrong[name]} }

// Still keeps what is being typed.
func (f *form) Still() bool { return true }

// Bad reports whether something is wrong.
func (f *form) Bad() bool { return f.Why != "" || len(f.Wrong) > 0 }

func (f *form) setError(name, message string) {
	if f.Wrong == nil {
		f.Wrong = make(map[string]string)
	}
	if f.Wrong[name] == "" {
		f.Wrong[name] = message
	}
}

// trimmed returns a field without the blanks around it.
func (f *form) trimmed(name string) string {
	v := strings.TrimSpace(f.Get(name))
	if !utf8.ValidString(v) {
		f.setError(name, "This is not valid UTF-8.")
	}
	return v
}

// Text returns a field of several lines. Browsers send each line break as two characters.
func (f *form) Text(name string) string { return strings.ReplaceAll(f.Get(name), "\r\n", "\n") }

// setAPIError puts what the API says of its fields beside those of the form.
func (f *form) setAPIError(resp *httprecord.Response) {
	var p struct {
		Detail string
		Fields []struct{ Field, Description string }
	}
	if json.Unmarshal(resp.Body.Bytes(), &p) != nil || len(p.Fields) == 0 {
		f.Why = apiErrorText(resp.Status, resp.Body.Bytes())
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

// redisplayForm shows a form with what is wrong.
func (h *Handler) redisplayForm(w http.ResponseWriter, r *http.Request, status int, page, title string, data any) {
	v := h.newPageView(r, page, title)
	v.Data = data
	h.render(w, status, v)
}

// parsePostedForm reads a form of at most so many bytes.
func (h *Handler) parsePostedForm(w http.ResponseWriter, r *http.Request, maxBytes int64) (*form, bool) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBytes)
	if err := r.ParseForm(); err != nil {
		h.showError(w, r, http.StatusBadRequest, "Invalid form data: "+err.Error())
		return nil, false
	}
	return &form{Values: r.PostForm}, true
}
