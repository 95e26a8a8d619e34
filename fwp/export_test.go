package fwp

// Commands has the commands besides HELLO, FETCH and END.
var Commands = commandHandlers
