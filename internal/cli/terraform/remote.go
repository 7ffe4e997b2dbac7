package terraform

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
)

// RunsRemotely reports whether plans for the configuration in folder are executed by HCP Terraform or a similar service.
//
// The backend type isn't enough to decide, because a remote workspace may only store the state, and only the service knows its execution mode.
// Terraform has the credentials for the service, so RunsRemotely starts a plan with -parallelism as a probe. Terraform rejects that flag before it
// starts a remote run. A local run does nothing, because it targets a resource that doesn't exist.
func RunsRemotely(ctx context.Context, program, folder string) bool {
	if !hasRemoteBackend(folder) {
		return false
	}

	var output bytes.Buffer
	probe := Command(program, folder, "plan", "-no-color", "-input=false", "-lock=false", "-refresh=false", "-parallelism=1",
		"-target=terraform_data.homelabops_probe")
	probe.Env = append(probe.Environ(), ClearEnvArguments...)
	probe.Stdout, probe.Stderr = &output, &output
	_, _ = Run(ctx, probe, io.Discard) // any other failure recurs in the caller's next command, which reports it
	return bytes.Contains(output.Bytes(), []byte("parallelism values are currently not supported"))
}

// hasRemoteBackend reports whether `terraform init` has configured the cloud or remote backend.
func hasRemoteBackend(folder string) bool {
	data := cmp.Or(os.Getenv("TF_DATA_DIR"), ".terraform")
	if !filepath.IsAbs(data) {
		data = filepath.Join(folder, data)
	}

	var initialized struct{ Backend struct{ Type string } }
	text, _ := os.ReadFile(filepath.Join(data, "terraform.tfstate"))
	_ = json.Unmarshal(text, &initialized) // without a backend, there is no such file
	return initialized.Backend.Type == "cloud" || initialized.Backend.Type == "remote"
}
