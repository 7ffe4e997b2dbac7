package deploy

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
)

// folders is shared storage. A folder that it lacks is empty.
type folders map[string]dataloss.Found

func (f folders) Inspect(_ context.Context, folder string, _ dataloss.Mark) (dataloss.Found, error) {
	if found, exists := f[folder]; exists {
		return found, nil
	}
	return dataloss.Found{Content: dataloss.Empty}, nil
}

func (f folders) Is(_ context.Context, _, folder string) (isEmpty bool, err error) {
	_, exists := f[folder]
	return !exists, nil
}

func TestOnWhichFolderAStackStarts(t *testing.T) {
	ours := dataloss.Mark{ID: "ours", Serial: 2}
	with := func(mark dataloss.Mark) dataloss.Found {
		return dataloss.Found{Content: dataloss.ContentIf(true), Mark: mark}
	}
	files := with(dataloss.Mark{})
	used := dataloss.Start{Mark: ours, WasUsed: true, WasMarked: true}
	mayBeEmpty := used
	mayBeEmpty.MayBeEmpty = true

	for _, c := range []struct {
		what, byName   string
		start          dataloss.Start
		storage        folders
		refuses, warns string
	}{
		{what: "its own", start: used, storage: folders{"/data": with(ours)}},
		{what: "an emptied one", byName: "/old", start: used, storage: folders{"/old": files}, refuses: "missing or empty"},
		{what: "with start_empty", start: mayBeEmpty, warns: "Volume starts empty"},
		{what: "a foreign one", start: used, storage: folders{"/data": with(dataloss.Mark{ID: "theirs", Serial: 2})}, refuses: "another volume"},
		{what: "a new one", storage: folders{"": files}},
		{what: "a new one with files", byName: "/old", storage: folders{"/data": files, "/old": files}, warns: ExistingData},
		{what: "its name has files", byName: "/old", storage: folders{"/old": files}, refuses: "its name stands for /old"},
		{what: "its name has none", byName: "/old"},
		{what: "it may leave them", byName: "/old", start: dataloss.Start{MayBeEmpty: true}, storage: folders{"/old": files}},
	} {
		_, warnings, err := compareMarks(t.Context(), c.storage, []SharedVolume{{Folder: "/data", FolderByName: c.byName, Start: c.start}})
		if (err == nil) != (c.refuses == "") || !strings.Contains(fmt.Sprint(err), c.refuses) {
			t.Errorf("%s: got %v", c.what, err)
		}
		if (len(warnings) == 0) != (c.warns == "") || !strings.Contains(fmt.Sprint(warnings), c.warns) {
			t.Errorf("%s: got the warnings %v", c.what, warnings)
		}
	}
}
