package moment

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// otherForms rewrites common time formats to the one that timePattern matches. Ambiguous formats, such as 12/01/2026,
// are excluded.
var otherForms = []struct {
	pattern *regexp.Regexp
	plain   string
}{
	// 2026122418 may be a day and an hour
	{regexp.MustCompile(`^1\d{9}(\.\d+)?$`), "@$0"},
	{regexp.MustCompile(`^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)`), "$1-$2-$3 $4:$5:$6"}, // names in the archive
	{regexp.MustCompile(`^(\d{4})/(\d\d)/(\d\d)`), "$1-$2-$3"},
	{regexp.MustCompile(` AT (\d)`), " $1"},
	{regexp.MustCompile(`^(?:MON|TUE|WED|THU|FRI|SAT|SUN),? (.*\b[A-Z]{3} .*\d{4})`), "$1"},
	{regexp.MustCompile(`^([A-Z]{3}) (\d\d?) (.+) (\d{4})$`), "$2 $1 $4 $3"}, // date
	{regexp.MustCompile(`^(\d\d? [A-Z]{3}) (\d+:.+) (\d{4})$`), "$1 $3 $2"},  // date, in a British locale
}

var (
	namedMonth  = regexp.MustCompile(`^\d\d? [A-Z]{3} \d{4}\b`)
	twelveHours = regexp.MustCompile(`^(.* )?(0?[1-9]|1[0-2])(:[\d:.,]+) ?([AP]M)( .*)?$`)
)

// normalizeTime translates the other forms of a time, which must be in upper case. It returns any other text unchanged.
func normalizeTime(text string) string {
	for _, form := range otherForms {
		text = form.pattern.ReplaceAllString(text, form.plain)
	}
	named := namedMonth.FindString(text)
	if day, err := time.Parse("2 Jan 2006", named); err == nil {
		text = day.Format(time.DateOnly) + text[len(named):]
	}
	parts := twelveHours.FindStringSubmatch(text)
	if parts == nil {
		return text
	}
	hour, _ := strconv.Atoi(parts[2])
	hour %= 12
	if parts[4] == "PM" {
		hour += 12
	}
	return fmt.Sprintf("%s%d%s%s", parts[1], hour, parts[3], parts[5])
}
