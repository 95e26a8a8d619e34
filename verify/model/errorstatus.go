package model

import (
	"regexp"
	"strconv"
	"strings"
)

// These patterns find the status code in an error's message (docs/guides/dead-letter-queue.md).
var (
	pythonStackPrefix = regexp.MustCompile(`^Traceback \(most recent call last\).*\n?( .*\n?)*`)
	wordSeparators    = regexp.MustCompile(`[ \t\r:=()\[\]{}<>'"]+`)
	statusNumber      = regexp.MustCompile(`^([45]\d\d)[.,;]*$`)
	statusIntro       = regexp.MustCompile(`(^| )(?i:\S*(http|status|respon|smtp)\S*|code|error|returned|answered|rejected|failed|got)( with)?$`)
	amountWithUnit    = regexp.MustCompile(`^\d+ [a-z]*s[.,;]*( |$)`)
	statusWithPhrase  = regexp.MustCompile(`^\S+ ([45]\.\d+\.\d+( |$)|Bad Request|Unauthorized|Payment Required|Forbidden|Not Found|` +
		`Method Not Allowed|Request Timeout|Conflict|Gone|Unprocessable|Too Many Requests|` +
		`Internal Server Error|Bad Gateway|Service Unavailable|Gateway Timeout)`)
)

// errorStatus returns the HTTP or SMTP status code of an error, or 0.
func errorStatus(text string) uint64 {
	if head := exceptionGroupPrefix.FindString(text); head != "" {
		return errorStatus(text[len(head):])
	}
	text = pythonStackPrefix.ReplaceAllString(strings.TrimSpace(text), "")
	message, _, _ := strings.Cut(text, "\n")
	words := wordSeparators.Split(message, -1)
	for i, word := range words {
		number := statusNumber.FindStringSubmatch(word)
		if number == nil {
			continue
		}
		before, rest := strings.Join(words[:i], " "), strings.Join(words[i:], " ")
		if statusWithPhrase.MatchString(rest) || (statusIntro.MatchString(before) && !amountWithUnit.MatchString(rest)) {
			status, _ := strconv.ParseUint(number[1], 10, 64)
			return status
		}
	}
	return 0
}
