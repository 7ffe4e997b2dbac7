//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// user is a Terraform workspace for one demo, set up as a real user's would be: the provider is installed with `terraform init`.
type user struct{ *terraform.Workspace }

// newUser creates a workspace in the subdirectory folder of built, with configuration as its main.tf. It offers the provider binary of built
// through a filesystem mirror, and runs `terraform init`.
func newUser(ctx context.Context, built *terraform.Workspace, folder, configuration string) (user, error) {
	u := user{built.In(filepath.Join(built.Dir, folder))}
	u.Env = []string{"TF_CLI_CONFIG_FILE=" + filepath.Join(u.Dir, "terraform.rc"), "TERRAFORM=" + u.CLI}
	if err := os.RemoveAll(u.Dir); err != nil {
		return u, err
	}

	mirror := filepath.Join(u.Dir, "plugins")
	for _, host := range []string{"registry.terraform.io", "registry.opentofu.org"} {
		pluginDir := filepath.Join(mirror, host, "homelabops/homelabops/0.0.1/linux_"+runtime.GOARCH)
		if err := errors.Join(os.MkdirAll(pluginDir, 0o755), os.Symlink(u.providerBinary(), pluginDir+"/terraform-provider-homelabops_v0.0.1")); err != nil {
			return u, err
		}
	}
	settings := fmt.Sprintf("provider_installation {\n  filesystem_mirror { path = %q }\n}\n", mirror)
	if err := errors.Join(u.Write("terraform.rc", settings), u.Write("main.tf", configuration)); err != nil {
		return u, err
	}

	out, err := u.Run(ctx, "init", "-no-color")
	if err == nil && out.Code != 0 {
		err = errors.New(out.Text)
	}
	return u, err
}

// providerBinary returns the path of the provider's executable, which is also the `homelabops` command.
func (u user) providerBinary() string {
	return filepath.Join(filepath.Dir(u.Dir), "terraform-provider-homelabops")
}

// apply prints step as a heading, runs `homelabops apply` and shows its output. It returns an error unless the command exits with wantExitCode.
func (u user) apply(ctx context.Context, step string, wantExitCode int, arguments ...string) (terraform.Output, error) {
	fmt.Printf("\n# %s\n$ %s\n", step, strings.Join(append([]string{"homelabops apply -auto-approve"}, arguments...), " "))

	var text bytes.Buffer
	cmd := exec.CommandContext(ctx, u.providerBinary(), append([]string{"apply", "-auto-approve"}, arguments...)...)
	cmd.Dir = u.Dir
	cmd.Env = u.Command(ctx).Env
	cmd.Stdout = io.MultiWriter(os.Stdout, &text)
	cmd.Stderr = cmd.Stdout
	cmd.WaitDelay = time.Minute

	begin := time.Now()
	err := cmd.Run()
	out := terraform.Output{Text: text.String(), Code: cmd.ProcessState.ExitCode(), Took: time.Since(begin)}
	if out.Code != wantExitCode {
		return out, errors.Join(fmt.Errorf("%q has ended with status %d instead of %d", step, out.Code, wantExitCode), err)
	}
	return out, nil
}
