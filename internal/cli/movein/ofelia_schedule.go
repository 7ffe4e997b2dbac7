package movein

import (
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/crontab"
)

var ofeliaShortcuts = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

// cronOfOfelia converts a schedule of Ofelia, which may have a field for seconds or be an interval, into five fields.
func cronOfOfelia(schedule string) (string, error) {
	fields := strings.Fields(strings.ReplaceAll(schedule, "?", "*"))
	switch {
	case len(fields) == 1 && ofeliaShortcuts[fields[0]] != "":
		return ofeliaShortcuts[fields[0]], nil
	case len(fields) == 2 && fields[0] == "@every":
		return cronOfInterval(fields[1])
	case len(fields) == 6 && strings.Trim(fields[0], "0123456789") != "":
		return "", fmt.Errorf("its schedule %q has several runs in a minute", schedule)
	case len(fields) == 6:
		fields = fields[1:]
	}

	cron := strings.Join(fields, " ")
	_, err := crontab.Parse(cron, "")
	return cron, err
}

func cronOfInterval(text string) (string, error) {
	interval, _ := time.ParseDuration(text) // 0 after an error
	divides := func(whole, unit time.Duration) bool { return interval > 0 && interval%unit == 0 && whole%interval == 0 }
	switch day := 24 * time.Hour; {
	case interval == day:
		return ofeliaShortcuts["@daily"], nil
	case divides(day, time.Hour):
		return fmt.Sprintf("0 */%d * * *", interval/time.Hour), nil
	case divides(time.Hour, time.Minute):
		return fmt.Sprintf("*/%d * * * *", interval/time.Minute), nil
	}
	return "", fmt.Errorf("cron can't express its interval of %s", text)
}
