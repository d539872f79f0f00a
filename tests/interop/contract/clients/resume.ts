import { resume as resumeWithGenerator } from "./generator";
import { resume as resumeWithTypes } from "./types";

async function main(url: string) {
  for (const resume of [resumeWithGenerator, resumeWithTypes]) {
    const position = await resume(url);
    if (position !== 961_000) throw new Error(`resumed at ${position}`);
  }
}

void main(String(process.argv[2]));
