package traceback

import (
	"slices"
	"strings"
)

// statusSeparator precedes the status code at the end of a title.
const statusSeparator = ", status "

// statusWordParts are parts of the words that introduce a status code, such as HTTPError,
// StatusCode, ClientResponseError or a URL.
var statusWordParts = []string{"http", "status", "respon", "smtp"}

// statusWords are whole words that introduce a status code. They cannot be matched as parts,
// because the number after KeyError or postcode is no status.
var statusWords = []string{"code", "error", "returned", "answered", "rejected", "failed", "got"}

// reasonPhrases are the usual texts after an HTTP status code.
var reasonPhrases = []string{
	"Bad Request", "Unauthorized", "Payment Required", "Forbidden", "Not Found", "Method Not Allowed",
	"Request Timeout", "Conflict", "Gone", "Unprocessable", "Too Many Requests",
	"Internal Server Error", "Bad Gateway", "Service Unavailable", "Gateway Timeout",
}

// findStatus returns the first HTTP or SMTP status code from 400 to 599 in an error's message, or
// "". Most numbers in a message are ids and amounts, which must not split an error group. A number
// therefore counts only if the word before it or the phrase after it shows that it is a status.
func findStatus(message string) string {
	words := strings.FieldsFunc(message, func(r rune) bool {
		return strings.ContainsRune(" \t\r:=()[]{}<>'\"", r)
	})
	for i, word := range words {
		code := strings.TrimRight(word, ".,;")
		if !isStatusCode(code) {
			continue
		}
		following := words[i+1 : min(i+4, len(words))]
		isAmount := code == word && len(following) > 0 && isPluralUnit(following[0])
		if startsWithReasonPhrase(following) || (endsWithStatusWord(words[:i]) && !isAmount) {
			return code
		}
	}
	return ""
}

func isStatusCode(word string) bool {
	return len(word) == 3 && prefixLen(word, isDigit) == 3 && (word[0] == '4' || word[0] == '5')
}

func isEnhancedStatusCode(word string) bool {
	parts := strings.Split(word, ".")
	isNoNumber := func(part string) bool { return part == "" || prefixLen(part, isDigit) != len(part) }
	return len(parts) == 3 && (parts[0] == "4" || parts[0] == "5") && !slices.ContainsFunc(parts, isNoNumber)
}

// isPluralUnit reports whether a word looks like "rows", "bytes" or "ms".
func isPluralUnit(word string) bool {
	word = strings.TrimRight(word, ".,;")
	return strings.HasSuffix(word, "s") && prefixLen(word, isLowerCase) == len(word)
}

func isLowerCase(c byte) bool { return 'a' <= c && c <= 'z' }

// startsWithReasonPhrase reports whether words start with the text of an HTTP status, or with an
// enhanced SMTP status code such as 5.1.1.
func startsWithReasonPhrase(words []string) bool {
	if len(words) > 0 && isEnhancedStatusCode(words[0]) {
		return true
	}
	text := strings.Join(words, " ")
	return slices.ContainsFunc(reasonPhrases, func(phrase string) bool {
		return strings.HasPrefix(text, phrase)
	})
}

// endsWithStatusWord reports whether the last of the words introduces a status code. It skips the
// last word of "responded with".
func endsWithStatusWord(words []string) bool {
	if len(words) > 0 && words[len(words)-1] == "with" {
		words = words[:len(words)-1]
	}
	if len(words) == 0 {
		return false
	}
	word := strings.ToLower(words[len(words)-1])
	hasPart := func(part string) bool { return strings.Contains(word, part) }
	return slices.Contains(statusWords, word) || slices.ContainsFunc(statusWordParts, hasPart)
}

// messageLine returns the line of an error that has its message. That is the first line, except in
// a traceback as Python prints it, where the message follows the indented stack.
func messageLine(text string) string {
	text = strings.TrimSpace(text)
	if !strings.HasPrefix(text, pythonHeader) {
		return Headline(text)
	}
	_, stack, _ := strings.Cut(text, "\n")
	for line := range strings.SplitSeq(stack, "\n") {
		if !strings.HasPrefix(line, " ") {
			return line
		}
	}
	return ""
}

// CutStatus splits a result of Title into the result of TitleWithoutStatus and the status code. The
// code is 0 if the title has none.
func CutStatus(title string) (rest string, status int) {
	at := strings.LastIndex(title, statusSeparator)
	if at < 0 || !isStatusCode(title[at+len(statusSeparator):]) {
		return title, 0
	}
	for _, digit := range title[at+len(statusSeparator):] {
		status = 10*status + int(digit-'0')
	}
	return title[:at], status
}
