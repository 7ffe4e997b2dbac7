package stack

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestAStackKeepsWhatPWDMeantWhenItWasCreated(t *testing.T) {
	const project = "include: [more/a.yaml]"
	included := func(a *Arguments) {
		folder := filepath.Join(a.Input.Root, "more")
		text := []byte(`services: {a: {image: a, volumes: ["${PWD}/data:/data"]}}`)
		if err := errors.Join(os.Mkdir(folder, 0o700), os.WriteFile(filepath.Join(folder, "a.yaml"), text, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	for volume, isEarlier := range map[string]bool{"shop-dir-more-data": true, "shop-dir-data": false} {
		created := draftOf(t, project, included, func(a *Arguments) { a.Input.PWDOfFile = isEarlier })
		now := draftAfter(t, applied(created), project, included).Project
		if now.Digest != created.Project.Digest || !now.Mounts(volume) {
			t.Errorf("the stack with %s now has %v", volume, now.Folders)
		}
	}
}
