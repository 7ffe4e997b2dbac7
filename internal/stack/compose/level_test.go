package compose

import "testing"

func TestKeyOfALaterLevelIsRemovedBeforeTheConversion(t *testing.T) {
	keyLevels["mem_limit"] = Latest
	t.Cleanup(func() { delete(keyLevels, "mem_limit") })

	with, without := input(t, web("mem_limit: 64m")), input(t, web())
	equal(t, "has limits at the latest level", len(load(t, with).Services[0].App.Limits) > 0, true)

	with.Level, without.Level = Latest-1, Latest-1
	ignoring, lacking := load(t, with), load(t, without)
	equal(t, "limits", ignoring.Services[0].App.Limits, lacking.Services[0].App.Limits)
	equal(t, "digests of the keys", ignoring.Services[0].Keys, lacking.Services[0].Keys)
	equal(t, "waiting", ignoring.IgnoredAt(Latest-1), []Setting{{"mem_limit of web", Latest}})
}
