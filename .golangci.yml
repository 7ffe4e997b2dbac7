version: "2"
run:
  build-tags: [lab]
  timeout: 30m # a first run beside the builds of `make check` takes five minutes on two fast cores
linters:
  enable:
    - bodyclose
    - copyloopvar
    - errorlint
    - misspell
    - nolintlint
    - revive
    - unconvert
    - usestdlibvars
    - wastedassign
  settings:
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Listener).Close
        - os.RemoveAll
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    lll: # only for new code: tools/lint-new enables it
      line-length: 160
      tab-width: 4
    misspell:
      ignore-rules: [mosquitto]
    revive:
      rules:
        - name: exported # exported names need a comment
        - name: error-naming
        - name: errorf
        - name: increment-decrement
        - name: indent-error-flow
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unexported-return
  exclusions:
    generated: strict
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/homelabops]
