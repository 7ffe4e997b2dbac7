package terraform

import (
	"fmt"
	"strings"
	"testing"
)

func TestWhichHalfOfAnApplyGetsAnArgument(t *testing.T) {
	const passedOn = "not split"
	for line, want := range map[string]string{
		"":                                     "{[] [] false false}",
		"-auto-approve -no-color -input=false": "{[] [] true true}",
		"--auto-approve=false":                 "{[] [] false false}",
		"-destroy -target a.b -replace=c.d":    "{[-destroy -target a.b -replace=c.d] [] false false}",
		"-var a=b -lock=false -backup=-":       "{[-var a=b -lock=false] [-var a=b -lock=false -backup=-] false false}",
		"-var -auto-approve":                   "{[-var -auto-approve] [-var -auto-approve] false false}",
		"-var":                                 passedOn,
		"-auto-approve saved.tfplan":           passedOn,
		"-auto-approve=perhaps":                passedOn,
		"-json -auto-approve":                  passedOn,
		"-var-file=/dev/stdin":                 passedOn,
		"-var-file /dev/fd/63":                 passedOn,
		"-refresh-only":                        passedOn,
	} {
		split, splits := SplitApply(strings.Fields(line))
		got := fmt.Sprint(split)
		if !splits {
			got = passedOn
		}
		if got != want {
			t.Errorf("%s: got %s", line, got)
		}
	}
}

func TestAnEphemeralResourceIsNoChange(t *testing.T) {
	for address, changes := range map[string]bool{
		"ephemeral.random_password.a":                 false,
		`module.m["a.b"].ephemeral.random_password.a`: false,
		"module.ephemeral.homelabops_stack.a":         true,
		"homelabops_stack.ephemeral":                  true,
	} {
		a := Action{Action: "open"}
		a.Resource.Addr = address
		if a.IsChange() != changes {
			t.Errorf("%s changes: %t", address, !changes)
		}
	}
}
