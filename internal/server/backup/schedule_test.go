package backup

import (
	"testing"
	"time"
)

func TestEachDayHasItsTimeOnceWhenTheClocksChange(t *testing.T) {
	for zone, schedule := range map[string]string{"Europe/Berlin": "30 2 * * *", "America/New_York": "30 2 * * *", "America/Chicago": "30 1 * * *"} {
		times, err := Settings{Schedule: schedule, TimeZone: zone}.Times()
		if err != nil {
			t.Fatal(err)
		}
		last := times.Next(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
		for range 365 {
			next := times.Next(last.Add(time.Minute))
			if gap := next.Sub(last); gap < 23*time.Hour || gap > 25*time.Hour {
				t.Errorf("%s: %s follows %s", zone, next, last)
			}
			last = next
		}
	}
}
