package chart

import (
	_ "embed" // the templates
	"html/template"
	"strings"
)

//go:embed chart.html
var templateSource string

var templates = template.Must(template.New("chart").Parse(templateSource))

// render fills in a template; those of this package fit what it gives them.
func render(name string, data any) template.HTML {
	var b strings.Builder
	if err := templates.ExecuteTemplate(&b, name, data); err != nil {
		panic(err)
	}
	return template.HTML(b.String())
}
