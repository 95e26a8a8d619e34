// The workflow that every system runs. step(name, action) is the system's durable step.
const STEPS = ["reserve", "charge", "ship"];

export async function threeSteps(n, step) {
  for (const name of STEPS) {
    n = await step(name, async () => n + 1);
  }
  return n;
}

/** Returns a function that runs one workflow with a new input, and checks its result. */
export function checked(run) {
  let started = 0;
  return async () => {
    const input = started++;
    const result = await run(input);
    if (result !== input + STEPS.length) {
      throw new Error(`the workflow with the input ${input} returned ${result}`);
    }
  };
}
