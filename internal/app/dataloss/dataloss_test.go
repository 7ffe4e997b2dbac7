package dataloss

import (
	"errors"
	"slices"
	"testing"
)

// row has all the evidence that there is, and the reads that the verdict needs.
type row struct {
	change Change
	files  Evidence
	want   Verdict
	reads  int
}

var (
	dataLeft = Evidence{Old: HasFiles, New: Empty, Copy: Empty}
	noData   = Evidence{Old: Empty, New: Empty, Copy: Empty}
	bothFull = Evidence{Old: HasFiles, New: HasFiles, Copy: Empty}
	carried  = Evidence{Old: HasFiles, New: Empty, Copy: HasFiles}
	oldIncus = Evidence{Old: Unreadable, New: Empty, Copy: Empty}
)

func (r row) check(t *testing.T, name string) {
	t.Helper()
	reads := 0
	reader := func(found Content) func() (Content, error) {
		return func() (Content, error) {
			if reads++; reads > 3 {
				return Unread, errors.New("it asks for ever")
			}
			return found, nil
		}
	}

	got, err := Resolve(r.change, Readers{Old: reader(r.files.Old), New: reader(r.files.New), Copy: reader(r.files.Copy)})
	if got != r.want || reads != r.reads || err != nil {
		t.Errorf("%s: the verdict is %d after %d reads, want %d after %d: %v", name, got, reads, r.want, r.reads, err)
	}
}

func TestEachKindOfMountOfAService(t *testing.T) {
	for to, c := range map[Kind]struct {
		withData Verdict
		reads    int
	}{
		Volume: {RefuseEmpty, 3}, Folder: {CheckInApply, 1}, Shared: {CheckInApply, 1}, RootDisk: {RefuseDropped, 1},
		External: {Safe, 0}, Share: {WarnToCopy, 0},
	} {
		for _, from := range []Kind{Volume, External, Folder, Share, Shared} {
			change := Change{From: from, To: to}
			row{change, dataLeft, c.withData, c.reads}.check(t, "with data")
			if !slices.Contains([]Kind{External, Share}, to) {
				row{change, noData, Safe, 1}.check(t, "without data")
			}
		}
	}
}

func TestTheNewMountOfAService(t *testing.T) {
	for name, r := range map[string]row{
		"a volume that the user has filled":   {Change{From: Folder, To: Volume}, bothFull, Safe, 2},
		"one that no instance mounts":         {Change{From: Volume, To: Volume, Target: Unused}, bothFull, WarnOtherFiles, 2},
		"an empty one that nothing mounts":    {Change{From: Volume, To: Volume, Target: Unused}, dataLeft, RefuseEmpty, 3},
		"one that can't be read":              {Change{From: Folder, To: Volume}, Evidence{Old: HasFiles, New: Unreadable}, Safe, 2},
		"an outdated volume":                  {Change{From: Folder, To: Volume, Target: Outdated}, bothFull, RefuseOutdated, 1},
		"an outdated shared folder":           {Change{From: Volume, To: Shared, Target: Outdated}, bothFull, RefuseOutdated, 1},
		"what a failed import has left":       {Change{From: Folder, To: Volume, Target: Unfinished}, bothFull, RefuseEmpty, 3},
		"a file that the project supplies":    {Change{From: Volume, To: Volume}, carried, Safe, 3},
		"an import":                           {Change{From: Folder, To: Volume, Import: Imported}, dataLeft, Safe, 0},
		"an import to another path":           {Change{From: Folder, To: Volume, Import: Misplaced}, dataLeft, RefuseMisplaced, 0},
		"a folder that was only read":         {Change{From: Folder, To: Volume, WasReadOnly: true}, dataLeft, WarnFolderLeft, 0},
		"the same with an import":             {Change{From: Folder, To: Volume, WasReadOnly: true, Import: Misplaced}, dataLeft, Safe, 0},
		"the same for another folder":         {Change{From: Folder, To: Folder, WasReadOnly: true}, dataLeft, Safe, 0},
		"a volume that was only read":         {Change{From: Volume, To: Volume, WasReadOnly: true}, dataLeft, Safe, 0},
		"the same into shared storage":        {Change{From: Volume, To: Shared, WasReadOnly: true}, dataLeft, CheckInApply, 1},
		"shared storage that was only read":   {Change{From: Shared, To: Volume, WasReadOnly: true}, dataLeft, RefuseEmpty, 3},
		"a volume whose files can't be found": {Change{From: Volume, To: Volume}, oldIncus, Safe, 1},
	} {
		r.check(t, name)
	}
}

func TestWhereAppsDifferFromStacks(t *testing.T) {
	for name, c := range map[string]struct {
		row
		ofService Verdict
	}{
		"both refuse an empty volume":            {row{Change{From: Volume, To: Volume}, dataLeft, RefuseEmpty, 2}, RefuseEmpty},
		"both let an empty mount go":             {row{Change{From: Folder, To: Volume}, noData, Safe, 1}, Safe},
		"both trust an external volume":          {row{Change{From: Volume, To: External}, dataLeft, Safe, 0}, Safe},
		"an App's apply checks no folder":        {row{Change{From: Volume, To: Folder}, dataLeft, WarnToCopy, 0}, CheckInApply},
		"an App may set a volume aside":          {row{Change{From: Volume, To: Volume, IsSetAside: true}, dataLeft, Safe, 0}, RefuseEmpty},
		"an App has no files beside it":          {row{Change{From: Volume, To: Volume}, carried, RefuseEmpty, 2}, Safe},
		"an App doubts the copy of a folder":     {row{Change{From: Folder, To: Volume}, bothFull, WarnOtherFiles, 2}, Safe},
		"an App trusts another volume":           {row{Change{From: Volume, To: Volume, Target: Unused}, bothFull, Safe, 2}, WarnOtherFiles},
		"an App is silent on a read-only folder": {row{Change{From: Folder, To: Volume, WasReadOnly: true}, dataLeft, Safe, 0}, WarnFolderLeft},
		"on Incus 6.0, a whole mount has data":   {row{Change{From: Volume, To: Volume, IsWholeMount: true}, oldIncus, RefuseEmpty, 2}, Safe},
		"and a part of one has none":             {row{Change{From: Volume, To: Volume}, oldIncus, Safe, 1}, Safe},
	} {
		if got := Evaluate(c.change, c.files); got != c.ofService {
			t.Errorf("%s: the verdict for a service is %d, want %d", name, got, c.ofService)
		}
		c.change.IsOfApp = true
		c.check(t, name)
	}
}
