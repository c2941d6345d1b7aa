/** Models of the scripts for files, the lock and the journal. */
export {};
