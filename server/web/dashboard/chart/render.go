package chart

import (
	_ "embed" // the templates
	"html/template"
	"strings"
)

//go:embed chart.html
var templateSource string

var templates = template.Must(template.New("chart").Parse(templateSource))

// render executes a template of chart.html. It panics on an error, which would be a bug in this
// package.
func render(name string, data any) template.HTML {
	var b strings.Builder
	if err := templates.ExecuteTemplate(&b, name, data); err != nil {
		panic(err)
	}
	return template.HTML(b.String())
}
