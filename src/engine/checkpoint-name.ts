/** What people type for a checkpoint. It is the id of its step, unless that had to stay for stored runs when the name changed. */
export const checkpointName = (stepId: string): string => (stepId === 'proved' ? 'before-switch' : stepId)
