package faktory

// Commands exports the handlers of all commands except HELLO, FETCH and END.
var Commands = commandHandlers
