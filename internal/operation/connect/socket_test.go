package connect

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestSocketIsFoundAsByTheCLI(t *testing.T) {
	for _, c := range []struct {
		files         []string
		want, project string
	}{
		{nil, "lib/unix.socket", ""},
		{[]string{"lib/unix.socket", "lib/unix.socket.user"}, "lib/unix.socket", ""},
		{[]string{"run/unix.socket", "lib/unix.socket"}, "run/unix.socket", ""},
		{[]string{"lib/unix.socket.user"}, "lib/unix.socket.user", fmt.Sprintf("user-%d", os.Geteuid())},
	} {
		root := t.TempDir()
		for _, file := range c.files {
			write(t, filepath.Join(root, file), "")
		}
		if got := socketIn(root+"/run", root+"/lib"); got != (socket{root + "/" + c.want, c.project}) {
			t.Errorf("with %v: got %+v, want %s", c.files, got, c.want)
		}
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
