package dataloss

import (
	"testing"
)

func TestWhoseDataAVolumeMayStartOn(t *testing.T) {
	earlier := Mark{"own", 1}
	current := Mark{"own", 2}
	later := Mark{"own", 3}
	foreign := Mark{"other", 7}
	fresh := Start{Mark: Mark{ID: "own"}}
	unmarked := Start{Mark: Mark{ID: "own"}, WasUsed: true} // as 5d182c05 has left it
	marked := Start{Mark: current, WasUsed: true, WasMarked: true}
	moved := Start{Mark: current, GetsCopy: true}
	whole := Start{Mark: current, GetsCopy: true, CopyIsMarked: true}
	with := func(s Start, edit func(*Start)) Start {
		edit(&s)
		return s
	}
	startsEmpty := func(s *Start) { s.MayBeEmpty = true }
	restores := func(s *Start) { s.RestoresBackup = true }
	accepts := func(text string) func(*Start) { return func(s *Start) { s.AcceptedMark = text } }
	files := func(m Mark) Found { return Found{Content: HasFiles, Mark: m} }
	empty := func(m Mark) Found { return Found{Content: Empty, Mark: m} }
	missing := Found{Content: Empty, IsMissing: true}

	for name, c := range map[string]struct {
		start Start
		found Found
		want  Verdict
	}{
		"a new volume":                        {fresh, missing, Safe},
		"a new volume on files":               {fresh, files(Mark{}), WarnExisting},
		"a new volume on forgotten own data":  {fresh, files(earlier), WarnExisting},
		"a new volume on foreign files":       {fresh, files(foreign), RefuseForeign},
		"a new volume in a foreign folder":    {fresh, empty(foreign), RefuseForeign},
		"start_empty takes no foreign files":  {with(fresh, startsEmpty), files(foreign), RefuseForeign},
		"foreign files are accepted":          {with(fresh, accepts("other-7")), files(foreign), Safe},
		"other foreign files were accepted":   {with(fresh, accepts("other-6")), files(foreign), RefuseForeign},
		"a restore on a new cluster":          {with(fresh, restores), files(foreign), WarnExisting},
		"an earlier release's files":          {unmarked, files(Mark{}), Safe},
		"an earlier release's empty folder":   {unmarked, empty(Mark{}), Safe},
		"an earlier release's lost folder":    {unmarked, missing, RefuseEmpty},
		"its own files":                       {marked, files(current), Safe},
		"it has no files yet":                 {marked, empty(current), Safe},
		"a killed apply has marked it again":  {marked, files(later), Safe},
		"a private folder":                    {marked, Found{Content: Unreadable}, Safe},
		"the disk isn't mounted":              {marked, empty(Mark{}), RefuseEmpty},
		"it starts empty":                     {with(marked, startsEmpty), missing, WarnEmpty},
		"it has started empty, and failed":    {with(marked, startsEmpty), files(Mark{}), WarnExisting},
		"a restore fills it":                  {with(marked, restores), missing, Safe},
		"a restore has filled it, and failed": {with(marked, restores), files(Mark{}), WarnExisting},
		"accept_data is no start_empty":       {with(marked, accepts(Unmarked)), empty(Mark{}), RefuseEmpty},
		"an empty foreign folder is accepted": {with(marked, accepts("other-7")), empty(foreign), Safe},
		"the mark was deleted":                {marked, files(Mark{}), RefuseUnmarked},
		"the lack of a mark is accepted":      {with(marked, accepts(Unmarked)), files(Mark{}), Safe},
		"the mark is another folder's":        {marked, files(foreign), RefuseForeign},
		"a backup from before a move":         {marked, files(earlier), RefuseOutdated},
		"a restore overwrites nothing":        {with(marked, restores), files(earlier), RefuseOutdated},
		"a copy with its mark":                {moved, files(current), Safe},
		"other files instead of a copy":       {whole, files(Mark{}), RefuseUnmarked},
		"other files, with start_empty":       {with(whole, startsEmpty), files(Mark{}), WarnExisting},
		"a whole copy":                        {whole, files(current), Safe},
		"a copy of a part of a folder":        {moved, files(Mark{}), Safe},
		"a folder that it has left":           {moved, files(earlier), RefuseOutdated},
		"an empty folder that it has left":    {moved, empty(earlier), Safe},
		"it has left an unmarked folder":      {with(moved, func(s *Start) { s.WasLeft = true }), files(Mark{}), RefuseOutdated},
		"earlier data is accepted":            {with(moved, accepts("own-1")), files(earlier), Safe},
	} {
		if got := EvaluateStart(c.start, c.found); got != c.want {
			t.Errorf("%s: the verdict is %d, want %d", name, got, c.want)
		}
	}
}

func TestWhichMarkCountsAndWhichComesNext(t *testing.T) {
	for _, c := range []struct {
		found        []string
		counts, next string
	}{
		{nil, Unmarked, "own-3"},
		{[]string{"odd"}, Unmarked, "own-3"},
		{[]string{"a-9", "b-9", "c-1"}, "b-9", "own-3"},
		{[]string{"own-1", "other-9"}, "own-1", "own-3"},
		{[]string{"own-10", "own-2"}, "own-10", "own-11"},
	} {
		var found []Mark
		for _, text := range c.found {
			found = append(found, ParseMark(text))
		}

		wanted := Mark{"own", 2}
		counts := wanted.NewestAmong(found)
		if next := wanted.Next(counts); counts.String() != c.counts || next.String() != c.next {
			t.Errorf("%v: %s counts, and %s is next; want %s and %s", c.found, counts, next, c.counts, c.next)
		}
	}

	first := FirstMark("a", "/nas/x")
	if first == FirstMark("b", "/nas/x") || first == FirstMark("a", "/nas/y") {
		t.Errorf("another cluster or another volume also gets %s", first)
	}
}
