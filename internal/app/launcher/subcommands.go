package launcher

// Subcommands of the launcher. Without a subcommand, the launcher starts the main process. PostStart and PreStop run the hook with the given index.
const (
	Exec      = "exec" // runs its arguments in the same way as the main process
	PostStart = "post_start"
	PreStop   = "pre_stop"
	Connect   = "connect" // tries a TCP connection to ADDRESS:PORT
	// Drain waits up to the given number of seconds for the instance's open requests to finish, and prints how many are left. Meanwhile,
	// it makes clients close their keep-alive connections. It is for instances with Settings.HasWatcher.
	Drain = "drain"
	// Attach runs its arguments, or else the program, as a run of a job or of a one-off container. Unlike with Exec, the container's process 1 knows
	// about the command, and ends all of its processes when the client is gone.
	Attach = "attach"
)

// NotRun is the exit status of Attach if the command could not begin. `docker run` has the same.
const NotRun = 125

// NoAnswer is the exit status of Connect if the connection fails.
const NoAnswer = 3
