const LOCAL_ADDRESSES = ["localhost", "::1", "::", "0.0.0.0", "0:0:0:0:0:0:0:1", "0:0:0:0:0:0:0:0"];

/** Whether the address always refers to the local host: a loopback address or the wildcard. */
export function isLoopback(address: string): boolean {
  return address.startsWith("127.") || LOCAL_ADDRESSES.includes(address);
}
