// Package retry contains the clock, all time limits and the retry loops. It knows nothing about Apps.
package retry
