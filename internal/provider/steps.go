package provider

import (
	"fmt"
	"os"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
)

// This file reports the progress of an apply through a file. The homelabops command-line tool reads the file to show the steps while Terraform runs.

// StepsVariable is the environment variable that names the steps file. The provider appends a line to that file for each step of an apply. The file must
// already exist.
const StepsVariable = environmentPrefix + "STEPS_FILE"

var stepFilter connection.StepFilter

// reportStep appends a log message to the steps file, if there is such a file and the message is a step. It ignores errors, because an apply must not fail
// over a progress report. fields are the message's log fields, one of which marks it as a step.
func reportStep(prefix, message string, fields map[string]any) {
	name := os.Getenv(StepsVariable)
	if name == "" {
		return
	}
	line := stepFilter.LineFor(time.Now(), prefix, message, fields)
	if line == "" {
		return
	}

	file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return
	}
	_, _ = fmt.Fprintln(file, line)
	_ = file.Close()
}
