package main

import (
	"regexp"
	"strings"
)

// markdownTable is a Markdown table under construction.
type markdownTable struct{ strings.Builder }

func newTable(heads ...string) *markdownTable {
	t := new(markdownTable)
	t.addRow(heads...)
	t.WriteString(strings.Repeat("|---", len(heads)) + "|\n")
	return t
}

// addRow appends a row of cells that are already Markdown.
func (t *markdownTable) addRow(cells ...string) {
	t.WriteString("| " + strings.Join(cells, " | ") + " |\n")
}

func (t *markdownTable) String() string { return strings.TrimSuffix(t.Builder.String(), "\n") }

// code formats text as code. Renderers disagree on how to escape a pipe within code in a table, so
// alternatives become separate spans.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + strings.ReplaceAll(text, "|", "` \\| `") + "`"
}

var (
	// codeSpanPattern matches the parts of plain text that are shown as code: existing code spans,
	// flags, and names with an underscore.
	codeSpanPattern = regexp.MustCompile("`[^`]*`|\\B--[a-z][a-z0-9-]*|\\$?\\b[A-Za-z][A-Za-z0-9.]*_[A-Za-z0-9_]*")
	markdownEscaper = strings.NewReplacer("*", `\*`, "|", `\|`, "<", "&lt;", "[", `\[`, "]", `\]`)
)

// prose turns plain text into one line of Markdown.
func prose(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	var b strings.Builder
	offset := 0
	for _, span := range codeSpanPattern.FindAllStringIndex(text, -1) {
		b.WriteString(markdownEscaper.Replace(text[offset:span[0]]) + code(strings.Trim(text[span[0]:span[1]], "`")))
		offset = span[1]
	}
	return b.String() + markdownEscaper.Replace(text[offset:])
}

// sentence is like prose, but also capitalizes the first word and ends the text with a full stop.
func sentence(text string) string {
	text = prose(text)
	if text == "" {
		return ""
	}
	if first, _, _ := strings.Cut(text, " "); (first == strings.ToLower(first) && text[0] < 0x80 && !strings.Contains(first, ":")) || strings.HasSuffix(first, ":") {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}

// paragraphs turns plain text into Markdown blocks. Indented lines stay as they are.
func paragraphs(text string) string {
	var blocks []string
	for block := range strings.SplitSeq(strings.Trim(text, "\n"), "\n\n") {
		intro, indented, ok := strings.Cut(block, "\n  ")
		blocks = append(blocks, prose(intro))
		if ok {
			blocks = append(blocks, fenced("text", "  "+indented))
		}
	}
	return strings.Join(blocks, "\n\n")
}

// fenced returns a fenced code block, without the two spaces by which help texts indent code.
func fenced(language, text string) string {
	return "```" + language + strings.ReplaceAll("\n"+text, "\n  ", "\n") + "\n```"
}

// link returns a link to a heading on the same page.
func link(text, heading string) string {
	return "[" + text + "](#" + strings.ToLower(strings.ReplaceAll(heading, " ", "-")) + ")"
}
