package provider

import (
	"fmt"
	"os"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
)

// StepsVariable names a file that exists, to which the provider appends a line for each step of an apply.
const StepsVariable = environmentPrefix + "STEPS_FILE"

var steps connection.StepFilter

// tellStep appends to the file of StepsVariable. No apply fails because it can't tell a step.
func tellStep(prefix, message string, fields map[string]any) {
	name := os.Getenv(StepsVariable)
	if name == "" {
		return
	}
	line := steps.LineFor(time.Now(), prefix, message, fields)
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
