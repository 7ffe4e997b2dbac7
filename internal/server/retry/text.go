package retry

import (
	"strings"
	"time"
)

// Text formats a duration without trailing zero units: "5m" instead of "5m0s", "1h" instead of "1h0m0s".
func Text(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// Seconds is Text for a duration that is rounded to seconds.
func Seconds(d time.Duration) string { return Text(d.Round(time.Second)) }
