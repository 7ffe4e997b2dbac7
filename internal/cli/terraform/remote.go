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

// RunsRemotely reports whether the plans of a folder run in HCP Terraform, or in a service like it. A workspace there may also just store the
// state, and only the service knows which it does.
//
// It asks through the program, which has the login: that refuses -parallelism for a remote run before it starts one. A local run finds no
// resource to plan.
func RunsRemotely(ctx context.Context, program, folder string) bool {
	if !hasRemoteBackend(folder) {
		return false
	}

	var output bytes.Buffer
	probe := Command(program, folder, "plan", "-no-color", "-input=false", "-lock=false", "-refresh=false", "-parallelism=1", "-target=terraform_data.homelabops_probe")
	probe.Env = append(probe.Environ(), NoneImplied...)
	probe.Stdout, probe.Stderr = &output, &output
	_, _ = Run(ctx, probe, io.Discard) // after any other failure, the command that follows fails too, and shows why
	return bytes.Contains(output.Bytes(), []byte("parallelism values are currently not supported"))
}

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
