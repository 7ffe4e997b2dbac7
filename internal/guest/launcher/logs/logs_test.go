package logs_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/logs"
)

const (
	oldFile, oldMark = "1700000000_g0_1.0.0.log", "--- 2023-11-14 22:13:20 UTC: start of 1.0.0 (generation 0)\n"
	newFile, newMark = "1700000060_g1_1.1.0.log", "--- 2023-11-14 22:14:20 UTC: start of 1.1.0 (generation 1)\n"
)

// write replaces the content of a file, some seconds after the first start.
func write(t *testing.T, folder, file, text string, seconds int64) {
	t.Helper()
	name, at := filepath.Join(folder, file), time.Unix(1700000000+seconds, 0)
	if err := errors.Join(os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, at, at)); err != nil {
		t.Fatal(err)
	}
}

func TestEachStartIsMarkedAndTailCountsLinesOfOutput(t *testing.T) {
	folder := t.TempDir()
	write(t, folder, oldFile, "a\r\nb\r\nlast words", 10)
	write(t, folder, newFile, "c\r\n", 70)
	write(t, folder, "lost+found", "other", 0)
	for arguments, want := range map[string]string{
		"":          oldMark + "a\nb\nlast words\n" + newMark + "c\n",
		"--tail 99": oldMark + "a\nb\nlast words\n" + newMark + "c\n",
		"--tail=2":  oldMark + "last words\n" + newMark + "c\n",
		"-n 1":      newMark + "c\n",
		"--tail 0":  "",
	} {
		var out strings.Builder
		if err := logs.Print(&out, folder, strings.Fields(arguments), nil); err != nil || out.String() != want {
			t.Errorf("%q prints %q, want %q (%v)", arguments, out.String(), want, err)
		}
	}
}

func TestFollowGoesOnAfterAFullFileAndBesideAnotherInstance(t *testing.T) {
	folder := t.TempDir()
	write(t, folder, oldFile, "one\n", 10)
	events := []func(){
		func() { write(t, folder, oldFile, "one\ntwo\n", 20) },
		func() { write(t, folder, newFile, "candidate\n", 60) },
		func() { write(t, folder, oldFile, "cut\n", 70) },
		func() {},
	}
	pause := func() bool {
		if len(events) == 0 {
			return false
		}
		events[0]()
		events = events[1:]
		return true
	}
	var out strings.Builder
	want := oldMark + "one\ntwo\n" + newMark + "candidate\n" + oldMark + "cut\n"
	if err := logs.Print(&out, folder, []string{"-f"}, pause); err != nil || out.String() != want {
		t.Errorf("got %q, want %q (%v)", out.String(), want, err)
	}
	out.Reset()
	if err := logs.Print(&out, folder, []string{"--tail", "1"}, nil); err != nil || out.String() != oldMark+"cut\n" {
		t.Errorf("the tail is %q, want the instance that has written last (%v)", out.String(), err)
	}
}

func TestBadArgumentsAndAMissingLogAreErrors(t *testing.T) {
	for _, arguments := range []string{"--tail", "--tail many", "web", "--since 1h"} {
		if err := logs.Print(nil, t.TempDir(), strings.Fields(arguments), nil); err == nil || !strings.HasPrefix(err.Error(), "usage:") {
			t.Errorf("%q: %v", arguments, err)
		}
	}
	if err := logs.Print(nil, filepath.Join(t.TempDir(), "none"), nil, nil); !errors.Is(err, logs.ErrNoLog) {
		t.Error(err)
	}
}

func TestFollowGetsTheLastWordsOfALongRun(t *testing.T) {
	folder := t.TempDir()
	long := strings.Repeat("a line\n", 200_000)
	var out strings.Builder
	p := logs.NewPrinter(&out, os.DirFS(folder))

	ended := long + "panic\n"
	for _, text := range []string{long, ended[len(ended)-1<<20:]} {
		out.Reset()
		write(t, folder, oldFile, text, 10)
		if err := p.PrintNew(); err != nil {
			t.Fatal(err)
		}
	}
	if out.String() != "panic\n" {
		t.Errorf("after the end of the run, it prints %.100q", out.String())
	}
}
