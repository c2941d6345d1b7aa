/** Models of the scripts for starting and stopping servers, and the preflight. */
export {};
