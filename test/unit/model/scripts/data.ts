/** Models of the scripts for the data directory, the fence and seeding. */
export {};
