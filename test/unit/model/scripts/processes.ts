/** Models of the scripts for sockets, processes and discovery. */
export {};
