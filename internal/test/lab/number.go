//go:build linux

package lab

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// Number reserves a number from 1 to 255 that no other test of this lab gets, for use in names and subnets. Tests run in several processes, so a
// number is reserved by creating a directory with that name. Numbers are not released until the lab is deleted.
func Number(t testing.TB) int {
	t.Helper()
	dir := state(StateDir()).numbers()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatalf("reserve a number: %v", err)
	}

	for n := 1; n <= 255; n++ {
		err := os.Mkdir(filepath.Join(dir, strconv.Itoa(n)), 0o700)
		if err == nil {
			return n
		}
		if !errors.Is(err, fs.ErrExist) {
			t.Fatalf("reserve a number: %v", err)
		}
	}
	t.Fatal("all numbers of the lab are used: run `make lab-down lab-up`")
	return 0
}
