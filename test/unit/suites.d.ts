export function assignEntryFiles(root?: string): Map<string, string>;
export function loadSuite(suiteFile: string): void;
